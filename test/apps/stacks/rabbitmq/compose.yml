version: "3.8"
services:
  rabbit:
    image: rabbitmq:3.10
    hostname: "rabbit{{.Task.Slot}}"
    environment:
      RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: +S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none
    configs: [{ source: cluster, target: /etc/rabbitmq/conf.d/20-cluster.conf }]
    secrets:
      - {
          source: erlang_cookie,
          target: /var/lib/rabbitmq/.erlang.cookie,
          uid: "999",
          gid: "999",
          mode: 0o600,
        }
    volumes: ["data:/var/lib/rabbitmq"]
    stop_grace_period: 1m
    deploy:
      replicas: 3
      labels: { shoal.volumes: pinned }
      placement: { max_replicas_per_node: 1 }
      # A bad configuration ends the broker later than the default monitor of 5 s.
      update_config: { delay: 1m, monitor: 2m }
configs:
  cluster: { file: cluster.conf }
  broken: { file: broken.conf }
secrets:
  erlang_cookie: { external: true }
volumes:
  data:
