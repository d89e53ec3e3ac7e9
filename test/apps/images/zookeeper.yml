needs: [/usr/bin/java, /usr/share/java/zookeeper.jar, /usr/lib/python3/dist-packages/kazoo]
build: |
  add_java
  mkdir conf data datalog
entrypoint: |
  [ -e /data/myid ] || echo "$ZOO_MY_ID" >/data/myid
  printf '%s\n' dataDir=/data dataLogDir=/datalog "tickTime=${ZOO_TICK_TIME:-2000}" initLimit=5 syncLimit=2 \
    "maxClientCnxns=${ZOO_MAX_CLIENT_CNXNS:-60}" "admin.enableServer=${ZOO_ADMINSERVER_ENABLED:-true}" \
    $ZOO_SERVERS $ZOO_CFG_EXTRA >/conf/zoo.cfg
  exec java -Xmx128m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC $JVMFLAGS \
    -cp /usr/share/java/slf4j-simple.jar:/usr/share/java/zookeeper.jar \
    org.apache.zookeeper.server.quorum.QuorumPeerMain /conf/zoo.cfg
changes: [EXPOSE 2181 2888 3888 8080]
