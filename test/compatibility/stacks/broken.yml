# The database is healthy, so nothing explains the application's crashes.
services:
  db:
    image: host
    command: [sleep, "3600"]
    healthcheck: { test: [CMD, "true"], interval: 2s }
  app:
    image: host
    command: [sh, -c, "exit 3"]
    depends_on: [db]
    deploy: { update_config: { monitor: 30s } }
