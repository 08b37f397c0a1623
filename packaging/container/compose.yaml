# Three nodes on one machine; docs/operations/containers.md says more.
#
#   docker build -f packaging/container/Dockerfile -t duramen .
#   docker compose -p duramen -f packaging/container/compose.yaml up -d
---
x-node: &node
  image: duramen
  depends_on:
    secrets:
      condition: service_completed_successfully
  restart: unless-stopped
  stop_grace_period: 2m  # to hand over what it leads, and to write a checkpoint
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-settings: &settings
  # The same list on every node. A cluster is founded only if all of these have empty data directories.
  DURAMEN_JOIN: n1:7381,n2:7381,n3:7381
  DURAMEN_SENTINEL_LISTEN: 0.0.0.0:26379
  DURAMEN_CLUSTER_SECRET_FILE: /var/lib/duramen-secrets/secret
  DURAMEN_PASSWORD_FILE: /var/lib/duramen-secrets/password

services:
  # Makes the nodes' secret and the clients' password if there are none yet, and ends.
  secrets:
    image: duramen
    entrypoint: [sh, -ec]
    command:
      - |
        umask 077
        cd /var/lib/duramen-secrets
        test -s secret || duramen secret new secret
        test -s password || head -c 18 /dev/urandom | base64 | tr '+/' 'xy' >password
    healthcheck:
      disable: true
    network_mode: none
    volumes: ["secrets:/var/lib/duramen-secrets"]

  n1:
    <<: *node
    hostname: n1
    environment:
      <<: *settings
      DURAMEN_NAME: n1
      DURAMEN_PEER: n1:7381
    ports: ["127.0.0.1:7379:7379", "127.0.0.1:7380:7380"]
    volumes: ["n1:/var/lib/duramen", "secrets:/var/lib/duramen-secrets:ro", "backups:/var/backups/duramen"]

  n2:
    <<: *node
    hostname: n2
    environment:
      <<: *settings
      DURAMEN_NAME: n2
      DURAMEN_PEER: n2:7381
    ports: ["127.0.0.1:7389:7379", "127.0.0.1:7390:7380"]
    volumes: ["n2:/var/lib/duramen", "secrets:/var/lib/duramen-secrets:ro", "backups:/var/backups/duramen"]

  n3:
    <<: *node
    hostname: n3
    environment:
      <<: *settings
      DURAMEN_NAME: n3
      DURAMEN_PEER: n3:7381
    ports: ["127.0.0.1:7399:7379", "127.0.0.1:7400:7380"]
    volumes: ["n3:/var/lib/duramen", "secrets:/var/lib/duramen-secrets:ro", "backups:/var/backups/duramen"]

volumes:
  secrets: {}
  backups: {}
  n1: {}
  n2: {}
  n3: {}
