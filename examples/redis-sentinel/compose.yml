# Redis with two replicas and automatic failover, on three nodes. Clients ask sentinel1:26379, sentinel2:26379 or
# sentinel3:26379 for the master named "main". There is no authentication, so do not publish a port.
version: "3.8"
x-member: &member
  image: redis:7.0
  user: redis
  entrypoint: [sh, /start.sh]
x-deploy: &deploy
  replicas: 3
  placement: { max_replicas_per_node: 1 }
  # Longer than a failover.
  update_config: { delay: 20s }
services:
  redis:
    <<: *member
    hostname: "redis{{.Task.Slot}}"
    command: --appendonly yes
    configs: [{ source: redis, target: /start.sh }]
    volumes: ["redis:/data"]
    deploy:
      <<: *deploy
      labels: { shoal.cluster: redis }
  sentinel:
    <<: *member
    hostname: "sentinel{{.Task.Slot}}"
    configs: [{ source: sentinel, target: /start.sh }]
    volumes: ["sentinel:/data"]
    deploy:
      <<: *deploy
      labels: { shoal.cluster: sentinel }
configs:
  redis: { file: start-redis.sh }
  sentinel: { file: start-sentinel.sh }
volumes:
  redis:
  sentinel:
