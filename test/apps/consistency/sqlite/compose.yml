services:
  db:
    image: host
    user: root
    # An open connection keeps the writers from checkpointing, and so syncing, when they exit.
    command:
      - sqlite3
      - /mnt/db
      - .timeout 30000
      - pragma journal_mode = wal
      - create table if not exists numbers (n)
      - .shell sleep 3600
    environment: { SYNCHRONOUS: "${SETTING}" }
    volumes: ["data:/mnt"]
    deploy:
      labels: { shoal.volumes: pinned }
      placement: { constraints: [node.hostname==node2] }
      update_config: { monitor: 1s }
volumes:
  data:
