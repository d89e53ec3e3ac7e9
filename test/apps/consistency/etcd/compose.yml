x-member: &member
  image: host
  user: root
  command:
    - sh
    - -c
    - >-
      exec etcd --name $$(hostname) --data-dir /mnt/etcd
      --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://$$(hostname):2380
      --initial-cluster m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380
  environment: { CONSISTENCY: "${SETTING}" }
  tmpfs: [/mnt]
  deploy: { update_config: { monitor: 1s } }
services:
  etcd1: { <<: *member, hostname: m1 }
  etcd2: { <<: *member, hostname: m2 }
  etcd3: { <<: *member, hostname: m3 }
