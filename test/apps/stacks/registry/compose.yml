version: "3.8"
services:
  registry:
    image: registry:2.8
    environment: { REGISTRY_HTTP_HEADERS_RELEASE: "[r1]" }
    volumes: ["data:/var/lib/registry"]
    deploy:
      placement: { constraints: [node.labels.data == primary] }
      update_config: { failure_action: rollback }
volumes:
  data:
