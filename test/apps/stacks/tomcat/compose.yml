# Tomcat binds its port immediately, but responds only once the application has started.
version: "3.8"
services:
  web:
    image: tomcat:10.1
    environment: { RELEASE: "1", WARM_UP_SECONDS: "10" }
    secrets: [tomcat_db_password]
    configs:
      - { source: page, target: /usr/local/tomcat/webapps/ROOT/index.jsp }
      - { source: descriptor, target: /usr/local/tomcat/webapps/ROOT/WEB-INF/web.xml }
    healthcheck:
      test: [CMD, curl, -fm5, "http://localhost:8080/"]
      interval: 10s
      start_period: 10m
    deploy:
      labels:
        {
          shoal.http.host: tomcat.example.test,
          shoal.http.port: "8080",
          shoal.http.certificate: none,
        }
      placement: { constraints: [node.labels.data == primary] }
      update_config: { order: start-first, failure_action: rollback }
  db:
    image: postgres:15
    stop_signal: SIGINT
    environment: { POSTGRES_PASSWORD_FILE: /run/secrets/tomcat_db_password }
    secrets: [tomcat_db_password]
    volumes: ["data:/var/lib/postgresql/data"]
    deploy:
      placement: { constraints: [node.role == manager] }
configs:
  page: { file: index.jsp }
  descriptor: { file: web.xml }
secrets:
  tomcat_db_password: { external: true }
volumes:
  data:
