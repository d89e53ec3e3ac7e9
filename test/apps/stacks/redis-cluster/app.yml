group: members
redundant: true
fullRestart: true
client:
  functions: cli() { timeout 3 redis-cli -c -h ${member:-redis1} "$@"; }
  write: '[ "$(cli set $KEY $VALUE)" = OK ]'
  read: cli get $KEY
  verify: |
    for member in redis{1..6}; do
      [ "$(cli get $KEY)" = $VALUE ]
      [ "$(cli cluster nodes | grep -v fail | grep -cw connected)" = 6 ]
      cli info replication | grep -E 'master_link_status:up|state=online'
    done
goodUpdate:
  redis3: &update { command: --maxmemory 100mb }
  redis5: *update
badUpdate:
  redis3: { command: --maxmemory-policy lru }
