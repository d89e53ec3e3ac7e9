# The application exits until the database listens. The gateway does the same, without depends_on.
services:
  db:
    image: host
    command: [sh, -c, "sleep 30; exec busybox httpd -f -p 5432 -h /site"]
    tmpfs: [/site]
  app:
    image: host
    command: [bash, -ec, ": </dev/tcp/db/5432; exec busybox httpd -f -p 80 -h /site"]
    tmpfs: [/site]
    depends_on: [db]
  gateway:
    image: host
    command:
      [
        bash,
        -ec,
        ": </dev/tcp/app/80; echo up >/site/index.html; exec busybox httpd -f -p 80 -h /site",
      ]
    tmpfs: [/site]
    ports: ["8001:80"]
