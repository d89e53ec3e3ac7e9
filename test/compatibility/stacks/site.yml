# A task exits if another one holds its lock file. Host tasks share the files of their node.
version: "3.8"
services:
  web:
    image: host
    command:
      - sh
      - -ec
      - |
        exec 9<${LOCK}
        flock -n 9
        echo ${VERSION} >/site/index.html
        exec busybox httpd -f -p 80 -h /site
    volumes: [{ type: tmpfs, target: /site }]
    stop_grace_period: 1s
    deploy:
      labels: { shoal.http.host: "${STACK}.test", shoal.http.certificate: none }
