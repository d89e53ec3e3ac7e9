# The web server publishes what the worker writes.
services:
  worker:
    image: host
    command: [sh, -c, "echo thumbnail >/uploads/index.html; exec sleep 3600"]
    volumes: ["uploads:/uploads"]
    deploy: { labels: { shoal.volumes: pinned } }
  web:
    image: host
    command: [busybox, httpd, -f, -p, "80", -h, /uploads]
    volumes: ["uploads:/uploads"]
    ports: ["8003:80"]
    deploy: { labels: { shoal.volumes: pinned } }
volumes:
  uploads:
