# The workers listen on no port.
version: "3.8"
services:
  worker:
    image: example.test/celery-worker:1
    command: celery -A tasks worker --concurrency 1 --loglevel info
    environment: { RELEASE: "1" }
    depends_on: [redis]
    stop_grace_period: 30s
    deploy:
      replicas: 2
      placement: { constraints: [node.role == worker] }
      update_config: { monitor: 90s, failure_action: rollback }
  redis:
    image: redis:7.0
    command: redis-server --appendonly yes --protected-mode no
    volumes: ["data:/data"]
    deploy:
      placement: { constraints: [node.role == manager] }
volumes:
  data:
