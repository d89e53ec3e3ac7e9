# Copies the primary's data on the first start, then follows the primary.
set -e
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  until pg_isready -h primary; do sleep 2; done
  PGPASSWORD=$(cat /run/secrets/replication_password) \
    pg_basebackup -h primary -U replicator -D "$PGDATA" --checkpoint fast --write-recovery-conf
fi
exec docker-entrypoint.sh "$@"
