services:
  web:
    image: host
    command: [shoal, hello, "80"]
    expose: [80]
    stop_grace_period: 0s
    deploy:
      replicas: ${REPLICAS:-1}
      update_config: { monitor: 100ms }
      restart_policy: { delay: 100ms }
  client:
    image: host
    command: [sleep, "3600"]
    deploy:
      update_config: { monitor: 100ms }
