# A site's whole database as one service, for Swarm or Compose.  docs/replace-relstorage.md explains
# it.  Applications need NEO_MASTERS=neo, and the secret `neo-client`.  For a new site, run:
#
#   [ -e neo.secret ] ||
#       printf '%s: %s\n' node $(openssl rand -hex 32) client $(openssl rand -hex 32) > neo.secret
#   [ -e neo-client.secret ] || grep ^client: neo.secret > neo-client.secret
services:
  neo:
    image: neo
    environment:
      NEO_ADVERTISE: neo
      NEO_SECRET_FILE: /run/secrets/neo
      NEO_KEEP_HISTORY: 7d
    secrets: [neo]
    volumes:
      - neo:/var/lib/neo
      # Each stack needs a directory of its own, on another disk.
      - /srv/backup/neo:/backup
    # A stop may wait for the backup, and Docker would kill the server after 10 s.
    stop_grace_period: 60s
    # For Compose.  Swarm always restarts a task.
    restart: always
    deploy:
      endpoint_mode: dnsrr
      # Both mounts are local to a node, so the task must not move.
      placement:
        constraints: [node.labels.neo == true]

secrets:
  neo:
    file: ./neo.secret
  neo-client:
    file: ./neo-client.secret

volumes:
  neo:
