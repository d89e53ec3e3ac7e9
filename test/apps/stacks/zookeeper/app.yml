group: clusters
redundant: true
client:
  # zkCli.sh would start a JVM for each probe.
  functions: |
    zk() {
      python3 -c "from kazoo.client import KazooClient
    zk = KazooClient('${member:-zoo1,zoo2,zoo3}'); zk.start(5); print($1); zk.stop()"
    }
    get() { zk "zk.get('/$KEY')[0].decode()"; }
  write: zk "zk.create('/$KEY', b'$VALUE')"
  read: get
  verify: for member in zoo{1,2,3}; do [ "$(get)" = $VALUE ]; done
goodUpdate:
  zoo: { environment: { ZOO_MAX_CLIENT_CNXNS: "100" } }
badUpdate:
  zoo: { environment: { ZOO_TICK_TIME: 2s } }
