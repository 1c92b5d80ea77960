# A small cluster: one master, two storages that each hold a full copy, and an admin node.
x-node: &node
  image: neo
  # This is the only policy with which both Docker and Podman start a container after a reboot.
  restart: always
  stop_grace_period: 60s

services:
  master:
    <<: *node
    # The other services use the image that is built here.
    build:
      context: ../..
      dockerfile: deploy/container/Containerfile
    command: neomaster -f /etc/neo/neo.conf
    volumes: ["./neo.conf:/etc/neo/neo.conf:ro", "master:/var/lib/neo"]

  storage1:
    <<: *node
    pull_policy: never
    command: neostorage -f /etc/neo/neo.conf -s storage1
    volumes: ["./neo.conf:/etc/neo/neo.conf:ro", "storage1:/var/lib/neo"]

  storage2:
    <<: *node
    pull_policy: never
    command: neostorage -f /etc/neo/neo.conf -s storage2
    volumes: ["./neo.conf:/etc/neo/neo.conf:ro", "storage2:/var/lib/neo"]

  admin:
    <<: *node
    pull_policy: never
    command: neoadmin -f /etc/neo/neo.conf
    volumes: ["./neo.conf:/etc/neo/neo.conf:ro"]
    ports: ["127.0.0.1:9998:9998"]
    # Applications can wait for this check: `depends_on: {admin: {condition: service_healthy}}`.
    healthcheck:
      test: ["CMD", "python3", "-c", "from urllib.request import *; urlopen('http://127.0.0.1:9998/ready')"]
      interval: 10s
      start_period: 60s

volumes:
  master:
  storage1:
  storage2:
