group: services
redundant: false
client:
  write: curl -fsSm5 -d key=$KEY -d value=$VALUE web:8080
  read: curl -fsSm5 "web:8080/?key=$KEY"
  verify: |
    [ "$(curl -fsSm5 web:8080)" = "release $RELEASE" ]
# Takes longer to start than the default of shoal.ready-timeout.
goodUpdate:
  web: { environment: { RELEASE: "2", WARM_UP_SECONDS: "125" } }
# The JVM keeps running, but the application responds with 500.
badUpdate:
  web: { environment: { WARM_UP_SECONDS: 2m }, healthcheck: { start_period: 20s } }
