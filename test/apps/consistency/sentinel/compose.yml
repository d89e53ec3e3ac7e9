# The scenario is the template of docs/partition-tests.md.
services:
  db:
    image: host
    user: root
    hostname: "db{{.Task.Slot}}"
    command:
      - sh
      - -c
      - |
        [ $$(hostname) = db1 ] || set -- --replicaof db1 6379
        exec redis-server --dir /mnt --protected-mode no --repl-diskless-sync-delay 0 "$$@"
    environment: { WAITS: "${SETTING}" }
    volumes: ["./bin:/usr/local/bin:ro"]
    tmpfs: [/mnt]
    deploy: { replicas: 3, update_config: { monitor: 1s } }
  sentinel:
    image: host
    user: root
    command:
      - sh
      - -c
      - |
        until redis-cli -h db1 info replication | grep -c state=online | grep -x 2; do sleep 1; done
        echo sentinel monitor main $$(getent hosts db1 | cut -d' ' -f1) 6379 1 >/mnt/conf
        echo sentinel down-after-milliseconds main 5000 >>/mnt/conf
        exec redis-server /mnt/conf --sentinel
    healthcheck:
      { test: redis-cli -p 26379 info sentinel | grep slaves=2, interval: 3s, start_period: 2m }
    tmpfs: [/mnt]
    deploy: { update_config: { monitor: 1s } }
