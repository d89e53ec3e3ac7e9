group: clusters
redundant: true
client:
  functions: |
    cli() { timeout 3 redis-cli -h "$@"; }
    master() {
      for n in 1 2 3; do cli sentinel$n -p 26379 sentinel get-master-addr-by-name main | grep ^redis && return; done
    }
  # Replication is asynchronous: a write counts once a replica has it.
  write: |
    [[ $(printf '%s\n' "SET $KEY $VALUE" 'WAIT 1 2000' | cli "$(master)") = OK?[12] ]]
  read: cli "$(master)" get $KEY
  verify: |
    for n in 1 2 3; do
      [ "$(cli redis$n get $KEY)" = $VALUE ]
      cli sentinel$n -p 26379 sentinel ckquorum main | grep 'OK 3 usable'
      [ "$(cli sentinel$n -p 26379 sentinel replicas main | grep -A1 -x flags | grep -cx slave)" = 2 ]
    done
goodUpdate:
  redis: { command: --appendonly yes --maxmemory 100mb }
badUpdate:
  redis: { command: --appendonly yes --maxmemory-policy lru }
