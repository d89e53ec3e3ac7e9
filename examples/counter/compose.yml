# A web service that counts its visits in Redis. docs/lab.md runs it on one machine.
services:
  web:
    build: .
    init: true
    ports: ["8080:8000"]
    depends_on: [redis]
    deploy: { replicas: 3 }
  redis:
    image: redis:7-alpine
    # No port is published, so only this stack can connect.
    command: redis-server --appendonly yes --protected-mode no
    volumes: ["data:/data"]
    healthcheck: { test: [CMD, redis-cli, ping], interval: 2s, start_period: 30s }
    deploy:
      placement: { constraints: [node.role == manager] }
volumes:
  data:
