# Only version 1 opens a debugger's port, which no client uses.
services:
  api:
    image: host
    command:
      - sh
      - -c
      - |
        echo ${VERSION} >/site/index.html
        if [ ${VERSION} = 1 ]; then busybox httpd -p 9229 -h /site; fi
        exec busybox httpd -f -p 80 -h /site
    tmpfs: [/site]
    ports: ["8002:80"]
    stop_grace_period: 1s
