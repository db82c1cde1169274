# Three sequencers, six log units, two materializers, Prometheus and Grafana. From this directory:
#   docker compose up --detach --build
#   docker compose run --rm dfsctl status
#   docker compose run --rm --volume "$PWD:/here:ro" dfsctl put /here /demo
#   docker compose run --rm --volume "$PWD:/here" --user "$(id -u):$(id -g)" dfsctl get /demo /here/back
# Grafana: http://127.0.0.1:3000 (admin, admin); Prometheus: http://127.0.0.1:9090. No other port is published,
# because this example runs without security.
# Needs Compose 2 (docker-compose 1.29 refuses `name`). Tested with Docker 26.1 and Compose 2.26, except Grafana:
# bench/acceptance/containers.sh repeats this test.
name: dfs

x-role: &role
  image: dfs:latest
  restart: unless-stopped
  # A process that stops in order informs the others. After this time it is killed, which is safe, too.
  stop_grace_period: 20s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    nofile: 65536

x-dfs: &dfs
  # All processes need the same list in the same order.
  DFS_SEQUENCERS: sequencer-1:9010,sequencer-2:9010,sequencer-3:9010

services:
  sequencer-1:
    <<: *role
    # Only this service builds the image, so that it is built once.
    build:
      context: ../..
      dockerfile: deploy/container/Containerfile
    hostname: sequencer-1
    environment:
      <<: *dfs
      DFS_ADVERTISE: sequencer-1:9010
      DFS_ROLES: sequencer
      DFS_CLUSTER__LOG_REPLICAS: "3"
      DFS_CLUSTER__LOG_WRITE_QUORUM: "2"
    volumes: ["sequencer-1:/var/lib/dfs"]

  sequencer-2:
    <<: *role
    hostname: sequencer-2
    environment:
      <<: *dfs
      DFS_ADVERTISE: sequencer-2:9010
      DFS_ROLES: sequencer
      DFS_CLUSTER__LOG_REPLICAS: "3"
      DFS_CLUSTER__LOG_WRITE_QUORUM: "2"
    volumes: ["sequencer-2:/var/lib/dfs"]

  sequencer-3:
    <<: *role
    hostname: sequencer-3
    environment:
      <<: *dfs
      DFS_ADVERTISE: sequencer-3:9010
      DFS_ROLES: sequencer
      DFS_CLUSTER__LOG_REPLICAS: "3"
      DFS_CLUSTER__LOG_WRITE_QUORUM: "2"
    volumes: ["sequencer-3:/var/lib/dfs"]

  unit-1:
    <<: *role
    hostname: unit-1
    environment:
      <<: *dfs
      DFS_ADVERTISE: unit-1:9010
      DFS_ROLES: unit
      DFS_RACK: rack-1
    volumes: ["unit-1:/var/lib/dfs"]

  unit-2:
    <<: *role
    hostname: unit-2
    environment:
      <<: *dfs
      DFS_ADVERTISE: unit-2:9010
      DFS_ROLES: unit
      DFS_RACK: rack-1
    volumes: ["unit-2:/var/lib/dfs"]

  unit-3:
    <<: *role
    hostname: unit-3
    environment:
      <<: *dfs
      DFS_ADVERTISE: unit-3:9010
      DFS_ROLES: unit
      DFS_RACK: rack-2
    volumes: ["unit-3:/var/lib/dfs"]

  unit-4:
    <<: *role
    hostname: unit-4
    environment:
      <<: *dfs
      DFS_ADVERTISE: unit-4:9010
      DFS_ROLES: unit
      DFS_RACK: rack-2
    volumes: ["unit-4:/var/lib/dfs"]

  unit-5:
    <<: *role
    hostname: unit-5
    environment:
      <<: *dfs
      DFS_ADVERTISE: unit-5:9010
      DFS_ROLES: unit
      DFS_RACK: rack-3
    volumes: ["unit-5:/var/lib/dfs"]

  unit-6:
    <<: *role
    hostname: unit-6
    environment:
      <<: *dfs
      DFS_ADVERTISE: unit-6:9010
      DFS_ROLES: unit
      DFS_RACK: rack-3
    volumes: ["unit-6:/var/lib/dfs"]

  materializer-1:
    <<: *role
    hostname: materializer-1
    environment:
      <<: *dfs
      DFS_ADVERTISE: materializer-1:9010
      DFS_ROLES: materializer
      DFS_RANK: "0"
      DFS_CLUSTER__FILE_COPIES: "3"
      DFS_CLUSTER__SHARD_REPLICAS: "2"
    volumes: ["materializer-1:/var/lib/dfs"]

  materializer-2:
    <<: *role
    hostname: materializer-2
    environment:
      <<: *dfs
      DFS_ADVERTISE: materializer-2:9010
      DFS_ROLES: materializer
      DFS_RANK: "1"
      DFS_CLUSTER__FILE_COPIES: "3"
      DFS_CLUSTER__SHARD_REPLICAS: "2"
    volumes: ["materializer-2:/var/lib/dfs"]

  # For `docker compose run --rm dfsctl …`: runs a command in the network of the cluster.
  dfsctl:
    <<: *role
    profiles: [tools]
    restart: "no"
    healthcheck:
      disable: true
    environment:
      DFSCTL_SEQUENCERS: sequencer-1:9010,sequencer-2:9010,sequencer-3:9010
    command: [status]

  prometheus:
    image: docker.io/prom/prometheus:v3.5.0
    restart: unless-stopped
    command: ["--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus", "--storage.tsdb.retention.time=30d"]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../alerts:/etc/prometheus/alerts:ro
      - prometheus:/prometheus

  grafana:
    image: docker.io/grafana/grafana:12.1.0
    restart: unless-stopped
    depends_on: [prometheus]
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./grafana/datasources.yml:/etc/grafana/provisioning/datasources/dfs.yml:ro
      - ./grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/dfs.yml:ro
      - ../dashboards:/var/lib/grafana/dashboards:ro
      - grafana:/var/lib/grafana

volumes:
  sequencer-1:
  sequencer-2:
  sequencer-3:
  unit-1:
  unit-2:
  unit-3:
  unit-4:
  unit-5:
  unit-6:
  materializer-1:
  materializer-2:
  prometheus:
  grafana:
