# A Cookieplone stack at the first step of its move from RelStorage to NEO, without its proxy and its
# frontend.  docs/replace-relstorage.md explains it.
version: "3.8"
services:
  backend:
    image: BACKEND_IMAGE
    environment:
      RELSTORAGE_DSN: "dbname='plone' user='plone' host='db' password='plone'"
      RELSTORAGE_READ_ONLY: "on"
      NEO_MASTERS: ${STACK_NAME:?}_neo
      NEO_SECRET_FILE: /run/secrets/neo-client
    secrets: [neo-client]
    networks: [nw-public, nw-internal]
    deploy:
      endpoint_mode: dnsrr
      replicas: 2
      update_config: {parallelism: 1, delay: 5s, order: start-first}
  db:
    image: postgres:17
    environment: {POSTGRES_USER: plone, POSTGRES_PASSWORD: plone, POSTGRES_DB: plone}
    volumes: ["vol-site-data:/var/lib/postgresql/data"]
    networks: [nw-internal]
    deploy: {endpoint_mode: dnsrr}
  neo:
    image: neo
    environment:
      NEO_ADVERTISE: ${STACK_NAME}_neo
      NEO_SECRET_FILE: /run/secrets/neo
      NEO_BACKUP: /srv/backup/${STACK_NAME}
      NEO_KEEP_HISTORY: 7d
      NEO_HTTP: 0.0.0.0
    secrets: [neo]
    volumes: ["neo:/var/lib/neo", "/srv/backup:/srv/backup"]
    stop_grace_period: 60s
    networks: [nw-internal, nw-outbound]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.hostname == NODE]}}
secrets:
  neo: {external: true, name: "${STACK_NAME}_neo"}
  neo-client: {external: true, name: "${STACK_NAME}_neo-client"}
volumes:
  vol-site-data: {}
  neo: {}
networks:
  nw-public: {external: true}
  nw-internal: {driver: overlay, internal: true}
  nw-outbound: {driver: overlay}
