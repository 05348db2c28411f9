# Three members on one machine. From the top of the repository:
#   docker compose -f cluster/deploy/compose.yaml up --build --wait
#   docker compose -f cluster/deploy/compose.yaml run --rm client auction bid
name: taranis

x-encryption: &encryption
  TARANIS_ENCRYPTION: require
  TARANIS_ENCRYPTION_PEERS: members
  TARANIS_ENCRYPTION_TRUSTED: /keys/trusted

x-environment: &environment
  <<: *encryption
  AERON_CLUSTER_MEMBERS: "\
    0,node-0:9002,node-0:9003,node-0:9004,node-0:0,node-0:9005|\
    1,node-1:9002,node-1:9003,node-1:9004,node-1:0,node-1:9005|\
    2,node-2:9002,node-2:9003,node-2:9004,node-2:0,node-2:9005"
  AERON_CLUSTER_LEADER_HEARTBEAT_TIMEOUT: 1s
  # A static member founds no cluster without a place for its identity file.
  TARANIS_MEMBERSHIP_IDENTITY_DIR: /var/lib/taranis
  TARANIS_METRICS_ENDPOINT: 0.0.0.0:9404
  TARANIS_OUTPUT_RETENTION_PERCENT: "20"

x-container: &container
  build:
    context: ../..
    dockerfile: cluster/deploy/Containerfile
  read_only: true
  cap_drop: [ALL]

# The image has the command, the health check and the other settings.
x-node: &node
  <<: *container
  depends_on:
    keys: { condition: service_completed_successfully }
  shm_size: 2g
  # On SIGTERM, a leader transfers the leadership before it exits.
  stop_grace_period: 60s
  # Unlike on-failure, this starts the node after a reboot. Stop it with `docker compose stop`.
  restart: unless-stopped

services:
  # This writes the keys once, and gives each member and the clients a volume with only their own.
  keys:
    <<: *container
    entrypoint: [sh, -ec]
    command:
      - test -e trusted || taranis cluster init-config --hosts node-0,node-1,node-2 > /dev/null;
        cp client.key trusted /var/lib/taranis-client;
        cp node-0.key trusted /var/lib/taranis-0;
        cp node-1.key trusted /var/lib/taranis-1;
        cp node-2.key trusted /var/lib/taranis-2
    healthcheck: { disable: true }
    volumes:
      - keys:/var/lib/taranis
      - client-keys:/var/lib/taranis-client
      - node-0-keys:/var/lib/taranis-0
      - node-1-keys:/var/lib/taranis-1
      - node-2-keys:/var/lib/taranis-2
  node-0:
    <<: *node
    environment:
      <<: *environment
      AERON_CLUSTER_MEMBER_ID: "0"
      TARANIS_ENCRYPTION_KEY: /keys/node-0.key
    volumes: ["node-0:/var/lib/taranis", "node-0-keys:/keys:ro"]
  node-1:
    <<: *node
    environment:
      <<: *environment
      AERON_CLUSTER_MEMBER_ID: "1"
      TARANIS_ENCRYPTION_KEY: /keys/node-1.key
    volumes: ["node-1:/var/lib/taranis", "node-1-keys:/keys:ro"]
  node-2:
    <<: *node
    environment:
      <<: *environment
      AERON_CLUSTER_MEMBER_ID: "2"
      TARANIS_ENCRYPTION_KEY: /keys/node-2.key
    volumes: ["node-2:/var/lib/taranis", "node-2-keys:/keys:ro"]
  # `docker compose run client COMMAND` runs a `taranis` command with the client's key.
  client:
    <<: *container
    profiles: [client]
    environment:
      <<: *encryption
      AERON_CLUSTER_INGRESS_ENDPOINTS: 0=node-0:9002,1=node-1:9002,2=node-2:9002
      TARANIS_ENCRYPTION_KEY: /keys/client.key
    command: [cluster, status]
    healthcheck: { disable: true }
    volumes: ["client-keys:/keys:ro"]

volumes:
  keys:
  client-keys:
  node-0:
  node-1:
  node-2:
  node-0-keys:
  node-1-keys:
  node-2-keys:
