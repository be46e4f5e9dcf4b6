# The cluster of compose.yaml, and an application with an agent. See docs/guides/agent.md.
name: holdfast
include: [compose.yaml]

x-container: &container
  build:
    context: ../..
    dockerfile: docs/deploy/Dockerfile
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  # Only owns the loopback interface of the other two, so that each keeps it when the other one restarts. Publish the
  # ports of the application here.
  network:
    <<: *container
    entrypoint: [sleep, infinity]
    init: true
    healthcheck: { disable: true }
  agent:
    <<: *container
    command: [agent, --http-port=9121]
    network_mode: service:network
    environment:
      HOLDFAST_URL: holdfast-1,holdfast-2,holdfast-3
    depends_on: [network, holdfast-1, holdfast-2, holdfast-3]
    healthcheck:
      test: [CMD, curl, -fsS, "http://127.0.0.1:9121/readyz"]
      interval: 5s
      timeout: 3s
      start_period: 5m
  # Replace it with yours. It connects to 127.0.0.1:6379, and has the password.
  application:
    <<: *container
    entrypoint: [sh, -c, "REDISCLI_AUTH=`cat /run/secrets/password` exec redis-cli -r -1 -i 1 INCR seconds"]
    secrets: [password]
    network_mode: service:network
    depends_on:
      agent: { condition: service_healthy }
