services:
  etcd:
    image: host
    user: root
    hostname: "m{{.Task.Slot}}"
    command:
      - sh
      - -c
      - >-
        exec etcd --name $$(hostname) --data-dir ${SETTING}/etcd
        --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://$$(hostname):2380
        --initial-cluster m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380
    volumes: ["data:/mnt"]
    tmpfs: [/media]
    deploy: { replicas: 3, update_config: { monitor: 1s } }
volumes:
  data: { name: "data{{.Task.Slot}}" }
