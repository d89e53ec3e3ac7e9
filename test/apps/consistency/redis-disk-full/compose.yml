services:
  db:
    image: host
    user: root
    command: redis-server --dir /mnt --appendonly yes --appendfsync ${SETTING}
    volumes: ["data:/mnt"]
    deploy:
      labels: { shoal.volumes: pinned }
      placement: { constraints: [node.hostname==node2] }
      restart_policy: { delay: 1s }
      update_config: { monitor: 1s }
volumes:
  data:
