# A ZooKeeper ensemble on three nodes. Clients use zoo1:2181,zoo2:2181,zoo3:2181.
# There is no authentication, so do not publish a port.
version: "3.8"
services:
  zoo:
    image: zookeeper:3.8
    hostname: "zoo{{.Task.Slot}}"
    environment:
      ZOO_MY_ID: "{{.Task.Slot}}"
      ZOO_SERVERS: server.1=zoo1:2888:3888;2181 server.2=zoo2:2888:3888;2181 server.3=zoo3:2888:3888;2181
      ZOO_ADMINSERVER_ENABLED: "false"
      # A replaced member has a new address, and the JVM would cache the old one for 30 s.
      JVMFLAGS: -Dsun.net.inetaddr.ttl=2
    volumes: ["data:/data", "datalog:/datalog"]
    deploy:
      replicas: 3
      labels: { shoal.cluster: zoo }
      placement: { max_replicas_per_node: 1 }
      # Lets each member rejoin before the next one stops.
      update_config: { delay: 30s, monitor: 30s }
volumes:
  data:
  datalog:
