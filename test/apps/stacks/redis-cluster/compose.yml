# Three shards, each with a replica on another node.
version: "3.8"
x-member: &member
  image: redis:7.0
  user: redis
  entrypoint: [sh, /start.sh]
  configs: [{ source: start, target: /start.sh }]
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
  redis1: { <<: *member, environment: { SLOTS: 0 5460 }, volumes: ["data1:/data"], deploy: *node1 }
  redis2:
    { <<: *member, environment: { SLOTS: 5461 10922 }, volumes: ["data2:/data"], deploy: *node2 }
  redis3:
    { <<: *member, environment: { SLOTS: 10923 16383 }, volumes: ["data3:/data"], deploy: *node3 }
  redis4: { <<: *member, environment: { MASTER: redis1 }, volumes: ["data4:/data"], deploy: *node2 }
  redis5: { <<: *member, environment: { MASTER: redis2 }, volumes: ["data5:/data"], deploy: *node3 }
  redis6: { <<: *member, environment: { MASTER: redis3 }, volumes: ["data6:/data"], deploy: *node1 }
configs:
  start: { file: start.sh }
volumes:
  data1:
  data2:
  data3:
  data4:
  data5:
  data6:
