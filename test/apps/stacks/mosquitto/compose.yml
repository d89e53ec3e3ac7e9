version: "3.8"
services:
  broker:
    image: eclipse-mosquitto:2.0
    configs: [{ source: first, target: /mosquitto/config/mosquitto.conf }]
    volumes: ["data:/mosquitto/data"]
    deploy:
      placement: { constraints: [node.labels.data == primary] }
configs:
  first: { file: two-listeners.conf }
  second: { file: one-listener.conf }
volumes:
  data:
