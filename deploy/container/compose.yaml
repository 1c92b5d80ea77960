# A small cluster: one master, two storages that each hold a full copy, and an admin node.
# docs/kubernetes-manifests.md explains it.  Any key of neo.conf can be added as NEO_<KEY>.

# The project owns the volumes.  With the default name, all checkouts would share them.
name: ${COMPOSE_PROJECT_NAME:?write COMPOSE_PROJECT_NAME=NAME into the file .env, with a name of
  its own for each checkout. Only a checkout that already has data from NEO 2.4 or older must keep
  its name, by default container}

x-cluster: &cluster
  NEO_CLUSTER: test
  NEO_MASTERS: master:10000
  # The admin node warns unless there is a backup of at most this age.
  NEO_BACKUP_MAX_AGE: ${BACKUP_MAX_AGE-26h}
  NEO_SECRET_FILE: /run/secrets/neo
  TMPDIR: /var/lib/neo

x-storage: &storage
  NEO_BIND: 0.0.0.0
  NEO_DATABASE: /var/lib/neo/storage.sqlite
  # Both storages are in one failure domain: the machine that runs the containers.
  NEO_TOPOLOGY: one machine

x-node: &node
  image: neo:${COMPOSE_PROJECT_NAME}
  # If the build fails, no registry's image of that name may take its place.
  pull_policy: never
  read_only: true
  secrets: [neo]
  # This is the only policy with which both Docker and Podman start a container after a reboot.
  restart: always
  stop_grace_period: 60s
  # That of the image is for neoserver.
  healthcheck: {disable: true}
  # By default, Docker lets a log fill the disk.  Podman ignores max-file, and empties a full log.
  logging:
    driver: json-file
    options: {max-size: 50m, max-file: "3"}

services:
  master:
    <<: *node
    # The other services use the image that is built here.
    build:
      context: ../..
      dockerfile: deploy/container/Containerfile
    command: neomaster
    environment:
      <<: *cluster
      NEO_BIND: 0.0.0.0
      NEO_ADVERTISE: master
      NEO_STATE: /var/lib/neo/master.state
      NEO_REPLICAS: "1"
      NEO_AUTOSTART: "2"
    volumes: ["master:/var/lib/neo"]

  storage1:
    <<: *node
    command: neostorage
    environment:
      <<: [*cluster, *storage]
      NEO_NAME: storage1
      NEO_ADVERTISE: storage1:10010
    volumes: ["storage1:/var/lib/neo"]

  storage2:
    <<: *node
    command: neostorage
    environment:
      <<: [*cluster, *storage]
      NEO_NAME: storage2
      NEO_ADVERTISE: storage2:10010
    volumes: ["storage2:/var/lib/neo"]

  admin:
    <<: *node
    command: neoadmin
    environment:
      <<: *cluster
      NEO_HTTP: 0.0.0.0:9998
    ports: ["127.0.0.1:${STATUS_PORT:-9998}:9998"]
    # It holds temporary files, and any transactions that are rescued after a takeover.
    volumes: ["admin:/var/lib/neo"]
    # Applications can wait for this check: `depends_on: {admin: {condition: service_healthy}}`.
    # A job that restores must not: the check fails while applications are refused.
    healthcheck:
      test: curl --fail --silent --noproxy 127.0.0.1 http://127.0.0.1:9998/ready
      interval: 10s
      start_period: 60s

secrets:
  neo:
    file: ./neo.secret

volumes:
  master:
  storage1:
  storage2:
  admin:
