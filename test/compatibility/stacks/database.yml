# Serves the versions that have run on its volume.
services:
  db:
    image: host
    command: [sh, -c, "echo ${VERSION} >>/data/index.html; exec busybox httpd -f -p 80 -h /data"]
    volumes: ["${VOLUME:-first}:/data"]
    ports: ["8004:80"]
    stop_grace_period: 1s
    deploy: { labels: { shoal.volumes: pinned } }
volumes:
  first:
  second:
