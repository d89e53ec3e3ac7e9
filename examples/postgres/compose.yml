# PostgreSQL with a read-only streaming replica, without automatic failover. Before you deploy:
#   shoal node update --label-add data=primary NODE
#   shoal node update --label-add data=secondary OTHER_NODE
#   openssl rand -hex 16 | shoal secret create postgres_password -
#   openssl rand -hex 16 | shoal secret create replication_password -
version: "3.8"
x-postgres: &postgres
  image: postgres:15
  stop_signal: SIGINT
  command: postgres -c wal_keep_size=1GB
  stop_grace_period: 1m
  healthcheck:
    test: [CMD, pg_isready, -h, 127.0.0.1, -U, postgres]
    interval: 5s
    start_period: 10m
services:
  primary:
    <<: *postgres
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/postgres_password
    secrets: [postgres_password, replication_password]
    configs: [{ source: init, target: /docker-entrypoint-initdb.d/replication.sh }]
    volumes: ["primary:/var/lib/postgresql/data"]
    deploy:
      placement: { constraints: [node.labels.data == primary] }
  replica:
    <<: *postgres
    user: postgres
    entrypoint: [sh, /start-replica.sh]
    secrets: [replication_password]
    configs: [{ source: start, target: /start-replica.sh }]
    volumes: ["replica:/var/lib/postgresql/data"]
    deploy:
      placement: { constraints: [node.labels.data == secondary] }
configs:
  init: { file: init-primary.sh }
  start: { file: start-replica.sh }
secrets:
  postgres_password: { external: true }
  replication_password: { external: true }
volumes:
  primary:
  replica:
