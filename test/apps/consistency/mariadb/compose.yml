services:
  db:
    image: host
    user: root
    command:
      - sh
      - -c
      - >-
        exec /usr/sbin/mariadbd --no-defaults --user root --datadir /mnt --socket /mnt/socket
        --skip-grant-tables --skip-name-resolve --innodb-log-file-size 8M
    tmpfs: [/mnt]
    deploy: { update_config: { monitor: 1s } }
  # Still running when the deployment returns.
  init:
    image: host
    user: root
    command:
      - sh
      - -c
      - sleep 10; mariadb -h db -e 'create database app; create table app.numbers (n int ${SETTING})'
    restart: on-failure
    deploy: { update_config: { monitor: 1s } }
  client:
    image: host
    user: root
    command: sleep 3600
    deploy: { update_config: { monitor: 1s } }
