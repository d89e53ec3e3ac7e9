needs: [/usr/lib/postgresql/15/bin/postgres]
build: |
  add_user postgres 999 /var/lib/postgresql
  install -d -o 999 -g 999 var/lib/postgresql/data run/postgresql docker-entrypoint-initdb.d
  ln -s /usr/lib/postgresql/15/bin/* usr/local/bin
entrypoint: |
  [ "$1" = postgres ] || exec "$@"
  [ $UID != 0 ] || exec setpriv --reuid 999 --regid 999 --clear-groups "$0" "$@"
  chmod 700 $PGDATA
  if [ ! -s $PGDATA/PG_VERSION ]; then
    initdb --encoding UTF8 --pwfile "$POSTGRES_PASSWORD_FILE"
    echo "listen_addresses = '*'" >>$PGDATA/postgresql.conf
    echo 'host all all all scram-sha-256' >>$PGDATA/pg_hba.conf
    pg_ctl -o "-c listen_addresses=''" start
    shopt -s nullglob
    for script in /docker-entrypoint-initdb.d/*.sh; do . $script; done
    pg_ctl stop
  fi
  exec "$@"
changes:
  - ENV PGDATA=/var/lib/postgresql/data
  - VOLUME /var/lib/postgresql/data
  - EXPOSE 5432
  - CMD ["postgres"]
