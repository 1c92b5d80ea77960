# A Cookieplone project under Compose at the first step of its move from RelStorage to NEO, without
# its proxy and its frontend.  docs/replace-relstorage.md explains it.
services:
  backend:
    build: ./backend
    environment:
      RELSTORAGE_DSN: "dbname='plone' user='plone' host='db' password='plone'"
      RELSTORAGE_READ_ONLY: "on"
      NEO_MASTERS: ${COMPOSE_PROJECT_NAME}_neo
      NEO_SECRET_FILE: /run/secrets/neo-client
    secrets: [neo-client]
    restart: always
  db:
    image: postgres:17
    environment: {POSTGRES_USER: plone, POSTGRES_PASSWORD: plone, POSTGRES_DB: plone}
    volumes: ["vol-site-data:/var/lib/postgresql/data"]
  neo:
    image: neo
    pull_policy: never
    container_name: ${COMPOSE_PROJECT_NAME}_neo
    environment:
      NEO_ADVERTISE: ${COMPOSE_PROJECT_NAME}_neo
      NEO_SECRET_FILE: /run/secrets/neo
      NEO_BACKUP: /srv/backup/${COMPOSE_PROJECT_NAME}
      NEO_KEEP_HISTORY: 7d
      NEO_HTTP: 0.0.0.0
    secrets: [neo]
    volumes: ["neo:/var/lib/neo", "/srv/backup:/srv/backup"]
    stop_grace_period: 60s
    restart: always
secrets:
  neo: {file: "/etc/neo-secrets/${COMPOSE_PROJECT_NAME}"}
  neo-client: {file: "/etc/neo-secrets/${COMPOSE_PROJECT_NAME}_neo-client"}
volumes:
  vol-site-data: {}
  neo: {}
