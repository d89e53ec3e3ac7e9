# The image migrates before it starts gunicorn, and crashes until the database is up.
version: "3.8"
services:
  web:
    image: example.test/django-shop:1
    secrets: [django_key, django_db_password]
    healthcheck:
      test: [CMD, curl, -f, "http://localhost:8000/health"]
      interval: 10s
      start_period: 2m
    deploy:
      replicas: 2
      labels:
        {
          shoal.http.host: django.example.test,
          shoal.http.port: "8000",
          shoal.http.certificate: none,
        }
      placement: { constraints: [node.role == worker] }
      update_config: { order: start-first, failure_action: rollback }
  db:
    image: postgres:15
    stop_signal: SIGINT
    environment: { POSTGRES_PASSWORD_FILE: /run/secrets/django_db_password }
    secrets: [django_db_password]
    volumes: ["data:/var/lib/postgresql/data"]
    deploy:
      placement: { constraints: [node.role == manager] }
secrets:
  django_key: { external: true }
  django_db_password: { external: true }
volumes:
  data:
