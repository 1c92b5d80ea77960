# Plone on the cluster of compose.yaml: link compose.override.yaml to this file.
services:
  plone:
    image: neo-plone:${COMPOSE_PROJECT_NAME}
    pull_policy: never
    build:
      context: ../..
      dockerfile: deploy/plone/Containerfile
    restart: always
    logging:
      driver: json-file
      options: {max-size: 50m, max-file: "3"}
    environment:
      NEO_CLUSTER: test
      NEO_MASTERS: master:10000
      NEO_SECRET_FILE: /run/secrets/neo
    secrets: [neo]
    ports: ["127.0.0.1:${PLONE_PORT:-8080}:8080"]
    # It holds only caches.
    volumes: ["plone:/data"]
    depends_on:
      admin: {condition: service_healthy}

volumes:
  plone:
