# Three etcd members on three nodes. Clients use etcd1:2379, etcd2:2379 and etcd3:2379.
# There is no authentication, so do not publish a port.
version: "3.8"
services:
  etcd:
    image: quay.io/coreos/etcd:v3.4.23
    hostname: "etcd{{.Task.Slot}}"
    environment:
      ETCD_NAME: "etcd{{.Task.Slot}}"
      ETCD_DATA_DIR: /data/etcd
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
      ETCD_ADVERTISE_CLIENT_URLS: "http://etcd{{.Task.Slot}}:2379"
      ETCD_INITIAL_ADVERTISE_PEER_URLS: "http://etcd{{.Task.Slot}}:2380"
      ETCD_INITIAL_CLUSTER: etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
    volumes: ["data:/data"]
    deploy:
      replicas: 3
      labels: { shoal.cluster: etcd }
      placement: { max_replicas_per_node: 1 }
      # Lets each member rejoin before the next one stops.
      update_config: { delay: 5s }
volumes:
  data:
