group: clusters
redundant: false
client:
  functions: |
    export PGPASSWORD=$(</run/secrets/postgres_password) PGCONNECT_TIMEOUT=3
    sql() { /usr/lib/postgresql/15/bin/psql -At -U postgres -h "$1" -c "$2"; }
  write: sql primary "CREATE TABLE IF NOT EXISTS kv (k text, v text); INSERT INTO kv VALUES ('$KEY', '$VALUE')"
  read: sql primary,replica "SELECT v FROM kv WHERE k = '$KEY'"
  verify: |
    [ "$(sql replica "SELECT v, pg_is_in_recovery() FROM kv WHERE k = '$KEY'")" = "$VALUE|t" ]
    for host in primary replica; do [ "$(sql $host 'SHOW wal_keep_size')" = ${RELEASE}GB ]; done
goodUpdate:
  primary: { command: postgres -c wal_keep_size=2GB }
  replica: { command: postgres -c wal_keep_size=2GB }
badUpdate:
  primary: { command: postgres -c wal_keep_segments=64 }
