version: "3.8"
services:
  db:
    image: mariadb:10.11
    hostname: "db{{.Task.Slot}}"
    entrypoint: [bash, /start.sh]
    command: --max-connections=100
    environment:
      MARIADB_ROOT_PASSWORD_FILE: /run/secrets/mariadb_password
    secrets: [mariadb_password]
    configs:
      - { source: start, target: /start.sh }
      - { source: galera, target: /etc/mysql/conf.d/galera.cnf }
    volumes: ["data:/var/lib/mysql"]
    stop_grace_period: 1m
    healthcheck:
      test: >-
        MYSQL_PWD=$$(cat /run/secrets/mariadb_password)
        mariadb -h 127.0.0.1 -e "SHOW STATUS LIKE 'wsrep_ready'" | grep -w ON
      interval: 10s
      retries: 6
      start_period: 10m
    deploy:
      replicas: 3
      labels: { shoal.volumes: pinned }
      placement: { max_replicas_per_node: 1 }
configs:
  start: { file: start.sh }
  galera: { file: galera.cnf }
secrets:
  mariadb_password: { external: true }
volumes:
  data:
