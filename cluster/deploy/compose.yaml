# Three members on one machine. From the top of the repository:
#   docker compose -f cluster/deploy/compose.yaml up --build --wait
name: taranis

x-environment: &environment
  AERON_CLUSTER_MEMBERS: "\
    0,node-0:9002,node-0:9003,node-0:9004,node-0:0,node-0:9005|\
    1,node-1:9002,node-1:9003,node-1:9004,node-1:0,node-1:9005|\
    2,node-2:9002,node-2:9003,node-2:9004,node-2:0,node-2:9005"
  AERON_CLUSTER_LEADER_HEARTBEAT_TIMEOUT: 1s
  TARANIS_METRICS_ENDPOINT: 0.0.0.0:9404
  TARANIS_OUTPUT_RETENTION_PERCENT: "20"

# The image has the command, the health check and the other settings.
x-node: &node
  build:
    context: ../..
    dockerfile: cluster/deploy/Containerfile
  shm_size: 2g
  # On SIGTERM, a leader transfers the leadership before it exits.
  stop_grace_period: 60s
  # Unlike on-failure, this starts the node after a reboot. Stop it with `docker compose stop`.
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]

services:
  node-0:
    <<: *node
    environment:
      <<: *environment
      AERON_CLUSTER_MEMBER_ID: "0"
    volumes: ["node-0:/var/lib/taranis"]
  node-1:
    <<: *node
    environment:
      <<: *environment
      AERON_CLUSTER_MEMBER_ID: "1"
    volumes: ["node-1:/var/lib/taranis"]
  node-2:
    <<: *node
    environment:
      <<: *environment
      AERON_CLUSTER_MEMBER_ID: "2"
    volumes: ["node-2:/var/lib/taranis"]

volumes:
  node-0:
  node-1:
  node-2:
