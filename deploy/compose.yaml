# A three-node cluster on one host. Run deploy/build-image.sh, then `docker compose up` in this directory.
#
# Each node has its own volume, and the nodes can be stopped and started in any order. Clients connect
# to 127.0.0.1 on ports 8848, 8858 and 8868 (gRPC: 9848, 9858 and 9868). The peer port is not published.
# Log in as nacos with the password in deploy/first-password. See docs/deployment/docker.md.

x-node: &node
  image: ${QUORATE_IMAGE:-quorate:local}
  restart: unless-stopped
  # On SIGTERM, a node transfers leadership, completes long polls and flushes its data within 10 s.
  stop_grace_period: 15s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  secrets: [cluster, first-password]
  healthcheck:
    test: ["CMD", "/quorate", "health"]
    interval: 5s
    timeout: 3s
    start_period: 20s
    retries: 3

x-environment: &environment
  QUORATE_HTTP_LISTEN: 0.0.0.0:8848
  QUORATE_PEERS: node-1:7848,node-2:7848,node-3:7848
  QUORATE_CLUSTER_SECRET_FILE: /run/secrets/cluster
  QUORATE_FIRST_PASSWORD_FILE: /run/secrets/first-password

services:
  node-1:
    <<: *node
    hostname: node-1
    environment:
      <<: *environment
      QUORATE_ADVERTISE: node-1
    ports:
      - 127.0.0.1:${NODE_1_HTTP:-8848}:8848
      - 127.0.0.1:${NODE_1_GRPC:-9848}:9848
    volumes: ["node-1:/data"]

  node-2:
    <<: *node
    hostname: node-2
    environment:
      <<: *environment
      QUORATE_ADVERTISE: node-2
    ports:
      - 127.0.0.1:${NODE_2_HTTP:-8858}:8848
      - 127.0.0.1:${NODE_2_GRPC:-9858}:9848
    volumes: ["node-2:/data"]

  node-3:
    <<: *node
    hostname: node-3
    environment:
      <<: *environment
      QUORATE_ADVERTISE: node-3
    ports:
      - 127.0.0.1:${NODE_3_HTTP:-8868}:8848
      - 127.0.0.1:${NODE_3_GRPC:-9868}:9848
    volumes: ["node-3:/data"]

volumes:
  node-1:
  node-2:
  node-3:

secrets:
  cluster:
    file: ./cluster-secret
  first-password:
    file: ./first-password
