# A site's database as three servers under Swarm, of which any one may fail.  docs/containers.md
# explains it.  Applications need the same NEO_MASTERS, the secret `neo-client`, and `nw-internal`.
#
# A deploy restarts every service that it changes, all at once.  To keep the site up, change one
# service at a time.  That is why each names its own image.
x-settings: &settings
  NEO_MASTERS: ${STACK_NAME:?}_neo ${STACK_NAME}_neo2 ${STACK_NAME}_neo3
  NEO_SECRET_FILE: /run/secrets/neo
  NEO_KEEP_HISTORY: 7d
  NEO_HTTP: 0.0.0.0
  NEO_BACKUP: s3://BUCKET/${STACK_NAME}
  NEO_ENCRYPTION_KEY: /run/secrets/backup-key
  AWS_CONFIG_FILE: /run/secrets/backup-aws

services:
  neo:
    image: REGISTRY/neo:TAG
    environment: {<<: *settings, NEO_ADVERTISE: "${STACK_NAME}_neo"}
    secrets: [neo, backup-key, backup-aws]
    volumes: ["neo:/var/lib/neo"]
    stop_grace_period: 60s
    networks: [nw-internal, nw-outbound]
    # A volume is local to its machine, so the task must not move.  With `dnsrr`, the service's name
    # leads straight to its task, without Swarm's load balancer.
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.hostname == NODE]}}
  neo2:
    image: REGISTRY/neo:TAG
    environment: {<<: *settings, NEO_ADVERTISE: "${STACK_NAME}_neo2"}
    secrets: [neo, backup-key, backup-aws]
    volumes: ["neo2:/var/lib/neo"]
    stop_grace_period: 60s
    networks: [nw-internal, nw-outbound]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.hostname == NODE2]}}
  neo3:
    image: REGISTRY/neo:TAG
    environment: {<<: *settings, NEO_ADVERTISE: "${STACK_NAME}_neo3"}
    secrets: [neo, backup-key, backup-aws]
    volumes: ["neo3:/var/lib/neo"]
    stop_grace_period: 60s
    networks: [nw-internal, nw-outbound]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.hostname == NODE3]}}

secrets:
  neo: {external: true, name: "${STACK_NAME}_neo"}
  neo-client: {external: true, name: "${STACK_NAME}_neo-client"}
  backup-key: {external: true, name: "${STACK_NAME}_backup-key"}
  backup-aws: {external: true, name: "${STACK_NAME}_backup-aws"}

volumes:
  neo: {}
  neo2: {}
  neo3: {}

networks:
  nw-internal: {driver: overlay, internal: true}
  nw-outbound: {driver: overlay}
