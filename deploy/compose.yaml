# A three-node cluster on one host: docker compose -f deploy/compose.yaml up
# For a trial, add `--env-file deploy/dev.env` before `up`, which builds an unoptimized image.
#
# Each node has its own volume, and the nodes can be stopped and started in any order. Clients connect
# to 127.0.0.1 on ports 8848, 8858 and 8868 (gRPC: 9848, 9858 and 9868). The peer port is not published.
# Log in as nacos with the password in deploy/first-password. See docs/deployment/docker.md.

x-container: &container
  image: ${QUORATE_IMAGE:-quorate:local}
  # The service init-secrets builds the image if it is missing.
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  restart: unless-stopped
  # On SIGTERM, a node transfers leadership, completes long polls and flushes its data within 10 s.
  stop_grace_period: 15s
  depends_on:
    init-secrets:
      condition: service_completed_successfully
  healthcheck:
    test: ["CMD", "/quorate", "health"]
    interval: 5s
    timeout: 3s
    start_period: 20s
    retries: 3

x-environment: &environment
  QUORATE_HTTP_LISTEN: 0.0.0.0:8848
  QUORATE_PEERS: node-1:7848,node-2:7848,node-3:7848
  QUORATE_CLUSTER_SECRET_FILE: /secrets/cluster-secret
  QUORATE_FIRST_PASSWORD_FILE: /secrets/first-password

services:
  # Generates cluster-secret and first-password in this directory unless they exist, and copies them
  # to a volume. It runs as root because the directory and the volume have different owners.
  init-secrets:
    <<: *container
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      args: [BUILDER_IMAGE, CARGO_BUILD_JOBS, QUORATE_PROFILE]
    command: [init-secrets, /deploy, --copy-to, /data]
    user: "0:0"
    cap_add: [CHOWN, DAC_OVERRIDE]
    network_mode: none
    healthcheck:
      disable: true
    # At /data, a new volume gets the nodes' user as its owner.
    # `z` relabels this directory, because SELinux would otherwise deny the container access.
    volumes: [".:/deploy:z", "secrets:/data"]

  node-1:
    <<: *node
    hostname: node-1
    environment:
      <<: *environment
      QUORATE_ADVERTISE: node-1
    ports:
      - 127.0.0.1:${NODE_1_HTTP:-8848}:8848
      - 127.0.0.1:${NODE_1_GRPC:-9848}:9848
    volumes: ["node-1:/data", "secrets:/secrets:ro"]

  node-2:
    <<: *node
    hostname: node-2
    environment:
      <<: *environment
      QUORATE_ADVERTISE: node-2
    ports:
      - 127.0.0.1:${NODE_2_HTTP:-8858}:8848
      - 127.0.0.1:${NODE_2_GRPC:-9858}:9848
    volumes: ["node-2:/data", "secrets:/secrets:ro"]

  node-3:
    <<: *node
    hostname: node-3
    environment:
      <<: *environment
      QUORATE_ADVERTISE: node-3
    ports:
      - 127.0.0.1:${NODE_3_HTTP:-8868}:8848
      - 127.0.0.1:${NODE_3_GRPC:-9868}:9848
    volumes: ["node-3:/data", "secrets:/secrets:ro"]

volumes:
  node-1:
  node-2:
  node-3:
  secrets:
