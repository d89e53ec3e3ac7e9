/**
 * Stand-ins for the official database images, as `host` tasks. Like those, each reads its settings from the environment
 * or from `_FILE` variables, initializes an empty volume through a temporary server that other hosts cannot reach, runs
 * a user's initialization script, and then starts the server without root. Commands in the task run as root.
 */
import { TOOLS_CACHE } from '../../../support/tools.ts';
import { POSTGRES } from './databases.ts';

export interface Database {
  readonly needs: readonly string[];
  readonly target: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly stopSignal?: string;
  readonly entrypoint: string;
  /** Succeeds once the final server accepts requests. */
  readonly ready: string;
  /** Creates data that the initialization does not. */
  readonly fill: string;
  readonly damage: string;
  readonly read: string;
  /** The output of `read` after `fill`. */
  readonly expected: string;
}

export const SECRETS = { user: 'shop-admin', password: 'two $ecret "words"' };
/** Each task has a tmpfs here, in place of the image's own /run. */
export const SOCKETS = '/media';

const become = (user: string) => `setpriv --reuid=${user} --regid=${user} --clear-groups`;

/** @param environment Sets the superuser, whose name is `user`. */
export function describePostgres(user: string, environment: Record<string, string>): Database {
  const psql = `psql -U ${user} -qAtX -v ON_ERROR_STOP=1`;
  return {
    needs: [`${POSTGRES}/postgres`],
    target: '/var/lib/postgresql',
    environment: {
      PATH: `${POSTGRES}:/usr/bin:/bin`,
      PGDATA: '/var/lib/postgresql/data',
      PGHOST: SOCKETS,
      POSTGRES_DB: 'shop',
      POSTGRES_PASSWORD_FILE: '/run/secrets/password',
      ...environment,
    },
    stopSignal: 'SIGINT',
    entrypoint: `cd /; chown postgres /var/lib/postgresql
      if [ ! -s $PGDATA/PG_VERSION ]; then
        ${become('postgres')} initdb -U ${user} --pwfile=$POSTGRES_PASSWORD_FILE -E UTF8 --locale=C --no-sync --wal-segsize=1
        echo 'host all all all scram-sha-256' >>$PGDATA/pg_hba.conf
        ${become('postgres')} pg_ctl -t 600 -o "-F -h '' -k $PGHOST" start
        ${psql} postgres -c "create database $POSTGRES_DB"
        ${psql} $POSTGRES_DB -c 'create role reader; create table orders (id int primary key); insert into orders values (1); grant select on orders to reader'
        ${become('postgres')} pg_ctl -t 600 -m fast stop
      fi
      exec ${become('postgres')} postgres -F -h '*' -k $PGHOST`,
    ready: 'pg_isready -h 127.0.0.1',
    // The notes look like the lines that the restore command rewrites.
    fill: `${psql} shop -c 'insert into orders select generate_series(2, 10000)' -c 'create role author login' -c 'create database wiki owner author'
      ${psql} wiki -c "set role author; create table notes as values ('CREATE ROLE x;'), ('DROP ROLE y;')"
      ${psql} postgres -c 'create table settings as select 7'`,
    damage: `${psql} shop -c 'delete from orders' -c 'drop database wiki' -c 'drop role author'
      ${psql} postgres -c 'drop table settings'`,
    read: `${psql} shop -c 'set role reader; select count(*) from orders'
      ${psql} -U author wiki -c 'table notes'
      ${psql} postgres -c 'table settings'`,
    expected: '10000\nCREATE ROLE x;\nDROP ROLE y;\n7\n',
  };
}

/** @param environment Sets root's password to that of `SECRETS`. */
export function describeMariadb(environment: Record<string, string>): Database {
  const target = '/var/lib/mysql';
  const options = `--no-defaults --user=mysql --datadir=${target} --innodb-log-file-size=8M`;
  const root = 'MYSQL_PWD=$(cat /run/secrets/password) mariadb -u root -N';
  const healthcheck = `mariadb --defaults-extra-file=${target}/.my-healthcheck.cnf -h 127.0.0.1 -Ne 'select "healthy"'`;
  return {
    needs: ['/usr/sbin/mariadbd'],
    target,
    environment: {
      PATH: '/usr/sbin:/usr/bin:/bin',
      MYSQL_UNIX_PORT: `${SOCKETS}/mysql.sock`,
      MARIADB_DATABASE: 'shop',
      MARIADB_USER: 'clerk',
      ...environment,
    },
    // The health check's password is random, and is stored both in the user table and in a file.
    entrypoint: `chown mysql: ${target}
      if [ ! -d ${target}/mysql ]; then
        mariadb-install-db ${options} --auth-root-authentication-method=normal --skip-test-db
        mariadbd ${options} --skip-networking &
        until mariadb -u root -e 'select 1'; do sleep 1; done
        random=$(cat /proc/sys/kernel/random/uuid)
        printf '[mariadb-client]\\nuser=healthcheck\\npassword=%s\\n' $random >${target}/.my-healthcheck.cnf
        mariadb -u root -e "create user healthcheck@'127.0.0.1' identified by '$random';
          create database $MARIADB_DATABASE; create user $MARIADB_USER identified by 'pw'; grant all on $MARIADB_DATABASE.* to $MARIADB_USER;
          create table shop.orders (id int primary key); insert into shop.orders values (1);
          set password = password('$(cat /run/secrets/password)')"
        kill $!; wait
      fi
      exec mariadbd ${options} --skip-name-resolve`,
    ready: "mariadb -h 127.0.0.1 -u clerk -ppw -e 'select 1'",
    fill: `${root} shop -e "insert into orders select seq from seq_2_to_10000;
      create database wiki; create user author identified by 'pw'; grant all on wiki.* to author;
      create function wiki.answer() returns int return 7; create event wiki.nightly on schedule every 1 day do select 1"`,
    damage: `${root} -e 'delete from shop.orders; drop database wiki; drop user author'`,
    read: `mariadb -u clerk -ppw -Ne 'select count(*) from shop.orders'
      mariadb -u author -ppw -Ne 'select wiki.answer(); select event_name from information_schema.events'
      ${healthcheck}`,
    expected: '10000\n7\nnightly\nhealthy\n',
  };
}

export const describeRedis = (options: string): Database => ({
  needs: ['redis-server'],
  target: '/mnt',
  environment: { REDISCLI_AUTH: SECRETS.password },
  entrypoint: `cd /mnt; chown redis .; exec ${become('redis')} redis-server --requirepass "$REDISCLI_AUTH" ${options}`,
  ready: 'redis-cli -e ping',
  fill: 'redis-cli -e set first saved; redis-cli -e -n 3 set second saved',
  damage: 'redis-cli -e flushall',
  read: 'redis-cli -e get first; redis-cli -e -n 3 get second',
  expected: 'saved\nsaved\n',
});

const SQLITE3 = "sqlite3 -bail -cmd '.timeout 60000' /mnt/app.db";

/** Like Gitea, this program creates its tables, keeps writing to an open database, and has other files beside it. */
export const SQLITE: Database = {
  needs: ['sqlite3'],
  target: '/mnt',
  environment: {},
  entrypoint: `{
      echo 'pragma journal_mode=wal; create table if not exists orders (id); create table if not exists visits (id);'
      echo 'create table if not exists total as select 0 as n;'
      while echo 'begin immediate; insert into visits values (1); update total set n = n + 1; commit;'; do sleep 0.1; done
    } | ${SQLITE3}`,
  ready: `${SQLITE3} 'select n from total'`,
  fill: `${SQLITE3} 'insert into orders select value from generate_series(1, 10000)'; echo saved >/mnt/upload`,
  damage: `${SQLITE3} 'delete from orders'; rm /mnt/upload`,
  read: `${SQLITE3} 'pragma integrity_check' 'select count(*) from orders' 'select n = (select count(*) from visits) from total'; cat /mnt/upload`,
  expected: 'ok\n10000\n1\nsaved\n',
};

const MONGOD = `${TOOLS_CACHE}/mongodb/bin/mongod`;
const LOGIN = 'username="shop-admin", password=open("/run/secrets/password").read()';
const mongo = (code: string, login = LOGIN) =>
  `/usr/bin/python3 -c 'import pymongo; client = pymongo.MongoClient(journal=True, ${login}); ${code}'`;

export const MONGODB: Database = {
  needs: [MONGOD, '/usr/lib/python3/dist-packages/pymongo'],
  target: '/mnt',
  environment: {},
  entrypoint: `chown nobody /mnt
    set -- setpriv --reuid=nobody ${MONGOD} --dbpath /mnt --nounixsocket --wiredTigerCacheSizeGB 0.25
    if [ ! -e /mnt/WiredTiger ]; then
      "$@" --bind_ip 127.0.0.1 &
      ${mongo('client.admin.command("createUser", "shop-admin", pwd=open("/run/secrets/password").read(), roles=["root"])', 'serverSelectionTimeoutMS=300000')}
      ${mongo('client.shop.orders.insert_one({"_id": 0})')}
      kill $!; wait
    fi
    exec "$@" --auth --bind_ip_all`,
  ready: mongo('assert client.admin.command("getCmdLineOpts")["argv"][-1] == "--bind_ip_all"'),
  fill: mongo('client.shop.orders.insert_many({"_id": n} for n in range(1, 10000))'),
  damage: mongo('client.shop.orders.delete_many({})'),
  read: mongo(
    'print(client.shop.orders.count_documents({}), client.shop.command("validate", "orders", full=True)["valid"])',
  ),
  expected: '10000 True\n',
};
