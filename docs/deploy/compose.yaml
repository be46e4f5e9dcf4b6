# A cluster of three nodes on one machine. docs/operating/install.md explains how to create the secrets and start it.
name: holdfast

x-node: &node
  build:
    context: ../..
    dockerfile: docs/deploy/Dockerfile
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  secrets: [password, cluster-secret]
  # Compose restarts no unhealthy container, so this can check for a leader. `docker compose up --wait` waits for it.
  healthcheck:
    test: [CMD, curl, -fsS, "http://127.0.0.1:9121/readyz"]
    interval: 5s
    timeout: 3s
    start_period: 5m

x-settings: &settings
  HOLDFAST_CLUSTER_NODES: holdfast-1,holdfast-2,holdfast-3
  HOLDFAST_REQUIREPASS_FILE: /run/secrets/password
  HOLDFAST_MASTERAUTH_FILE: /run/secrets/cluster-secret
  HOLDFAST_MAXMEMORY: 256mb
  HOLDFAST_MAXMEMORY_CLIENTS: 100mb

services:
  holdfast-1:
    <<: *node
    environment:
      <<: *settings
      HOLDFAST_CLUSTER_ANNOUNCE_IP: holdfast-1
    ports: ["127.0.0.1:7001:6379", "127.0.0.1:9121:9121"]
    volumes: ["data-1:/data"]
  holdfast-2:
    <<: *node
    environment:
      <<: *settings
      HOLDFAST_CLUSTER_ANNOUNCE_IP: holdfast-2
    ports: ["127.0.0.1:7002:6379", "127.0.0.1:9122:9121"]
    volumes: ["data-2:/data"]
  holdfast-3:
    <<: *node
    environment:
      <<: *settings
      HOLDFAST_CLUSTER_ANNOUNCE_IP: holdfast-3
    ports: ["127.0.0.1:7003:6379", "127.0.0.1:9123:9121"]
    volumes: ["data-3:/data"]

volumes:
  data-1:
  data-2:
  data-3:

secrets:
  password:
    file: secrets/password
  cluster-secret:
    file: secrets/cluster-secret
