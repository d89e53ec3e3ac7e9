# One service per member, with a health check that needs a quorum.
version: "3.8"
x-member: &member
  image: minio/minio
  command: server http://minio{1...4}/data
  environment:
    MINIO_ROOT_USER: admin
    MINIO_ROOT_PASSWORD_FILE: /run/secrets/minio_password
  secrets: [minio_password]
  healthcheck:
    test: [CMD, curl, -f, "http://localhost:9000/minio/health/cluster"]
    interval: 5s
    retries: 12
    start_period: 5m
x-node1: &node1
  labels: { shoal.volumes: pinned }
  placement: { constraints: [node.role == manager] }
x-node2: &node2
  labels: { shoal.volumes: pinned }
  placement: { constraints: [node.labels.data == primary] }
x-node3: &node3
  labels: { shoal.volumes: pinned }
  placement: { constraints: [node.labels.data == secondary] }
services:
  minio1: { <<: *member, hostname: minio1, volumes: ["data1:/data"], deploy: *node1 }
  minio2: { <<: *member, hostname: minio2, volumes: ["data2:/data"], deploy: *node2 }
  minio3: { <<: *member, hostname: minio3, volumes: ["data3:/data"], deploy: *node3 }
  minio4: { <<: *member, hostname: minio4, volumes: ["data4:/data"], deploy: *node3 }
secrets:
  minio_password: { external: true }
volumes:
  data1:
  data2:
  data3:
  data4:
