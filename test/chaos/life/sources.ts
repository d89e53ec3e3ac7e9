/** The files on the laptop: the stack `shop`, which a deployer builds, and `data` and `blog`, which an admin deploys. */
import { chmodSync, cpSync, existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { compileLoad } from '../../support/compile.ts';
import { TEST_IMAGE } from '../../support/image.ts';
import { createCheapRepository } from '../../support/restic.ts';
import {
  BLOG,
  FLOATING,
  LAPTOP,
  PARTNER,
  REGISTRY,
  REPORT_PORT,
  SECRET_TEXT,
  SHOP,
  UDP_PORT,
} from './names.ts';

const VERSIONS = '/usr/lib/postgresql';
const [version] = existsSync(VERSIONS) ? readdirSync(VERSIONS) : [];
export const POSTGRES = version && `${VERSIONS}/${version}/bin`;

/** No image can be pulled, so containers get the host's programs. */
const PROGRAM_FOLDERS = ['/usr', '/lib', '/lib64'].filter((path) => existsSync(path));
export const DEPLOYER_GRANTS = [
  ...PROGRAM_FOLDERS.map((path) => `bind-ro=${path}`),
  'network=backend',
  `address=${FLOATING}`,
];
export const BASE_IMAGE = `${REGISTRY}/base:1`;

const PROGRAMS = JSON.stringify(PROGRAM_FOLDERS.map((path) => `${path}:${path}:ro`)).slice(1, -1);
const CONNECT = '"host=db user=app dbname=postgres connect_timeout=5 tcp_user_timeout=5000"';
const REPORT = `nc -w 5 ${LAPTOP} ${REPORT_PORT}`;
const CALL_PARTNER = `timeout 2 /bin/nc ${PARTNER.address} ${PARTNER.port} </dev/null`;
const ENCRYPTED = "{driver_opts: {encrypted: ''}}";

const answerWithSql = (sql: string) => `#!/bin/sh
if rows=$(${POSTGRES}/psql ${CONNECT} -qAtc "${sql}" 2>&1); then printf '\\r\\n%s\\n' "$rows"
else printf 'Status: 503 No Database\\r\\n\\r\\n%s\\n' "$rows"; fi
`;

/**
 * The file `version` decides: a name that begins with `crash` or `deaf` is a bad release. The call to the partner leaks
 * if a task starts before it has its routes.
 */
const START_WEB = `#!/bin/sh
${CALL_PARTNER} >/dev/null 2>&1 &
echo "shop $(cat /version)" >/www/index.html
case $(cat /version) in crash*) exit 2;; deaf*) exec sleep 9999;; esac
exec httpd -f -h /www
`;

/** The lock lasts as long as any process of the server. */
const START_DATABASE = `
exec 9>>/data/lock
/usr/bin/flock -n 9 || { echo second-writer | ${REPORT}; exit 1; }
chown nobody /data
if [ ! -e /data/pg ]; then
  rm -rf /data/new
  /bin/su nobody -c '${POSTGRES}/initdb -D /data/new -U app -A trust --no-sync --wal-segsize=1 &&
    echo "create table orders (id int primary key, text text)" | ${POSTGRES}/postgres --single -D /data/new postgres'
  echo 'host all all all trust' >>/data/new/pg_hba.conf
  mv /data/new /data/pg
fi
rm -f /data/pg/postmaster.pid
exec /bin/su nobody -c 'exec ${POSTGRES}/postgres -D /data/pg -h "*" -k "" -c shared_buffers=8MB'`;

const BACK_UP = `echo "backup $$TASK" | ${REPORT} || true; ${POSTGRES}/pg_dump ${CONNECT} >/dev/null`;

/** The blog shares the database's network, but no rule lets it connect. */
const START_BLOG = `
mkdir -p /www/cgi-bin; echo blog >/www/index.html
printf '%s\\n' '#!/bin/sh' echo 'timeout 3 nc db 5432 -e true 2>/dev/null && echo open || echo closed' >/www/cgi-bin/knock
chmod +x /www/cgi-bin/knock
exec httpd -f -h /www`;

const FILES: Readonly<Record<string, string>> = {
  'shop/web/Dockerfile': `FROM ${TEST_IMAGE}\nCOPY www /www\nCOPY start version /\nCMD ["/start"]\n`,
  'shop/web/version': 'v0',
  'shop/web/start': START_WEB,
  'shop/web/www/cgi-bin/order': answerWithSql(
    `insert into orders values ($QUERY_STRING, '${SECRET_TEXT}') on conflict do nothing; select 'row $QUERY_STRING'`,
  ),
  // The request is in progress for less than the 3 s that a shutdown gives it.
  'shop/web/www/cgi-bin/slow': "#!/bin/sh\nsleep 2; printf '\\r\\nslow\\n'\n",
  // A drain or a failback resets open connections by design, so the shop retries once.
  'shop/web/www/cgi-bin/route': `#!/bin/sh\nprintf '\\r\\n'\nfor try in 1 2; do ${CALL_PARTNER} | grep . && break; done\n`,
  'shop/web/www/cgi-bin/rows': answerWithSql('select id from orders'),
  'shop/clock/Dockerfile': `FROM ${TEST_IMAGE}\nCOPY name-task /\n`,
  'shop/compose.yml': `
services:
  web:
    build: web
    networks: [default, backend]
    volumes: [${PROGRAMS}]
    # As a first process httpd ignores SIGTERM, where most servers end at once.
    stop_signal: SIGKILL
    deploy:
      replicas: 3
      labels: {shoal.http.host: ${SHOP}, shoal.ready-timeout: 20s}
      update_config: {order: start-first, failure_action: rollback, monitor: 2s}
  clock:
    build: clock
    command: [/name-task, '7', clock]
    volumes: [${PROGRAMS}]
    ports: ['${UDP_PORT}:7/udp']
    deploy:
      replicas: 2
      labels: {shoal.address: ${FLOATING}}
networks:
  default: ${ENCRYPTED}
  backend: {external: true}
`,
  'data/compose.yml': `
services:
  db:
    image: ${BASE_IMAGE}
    command: ${JSON.stringify(['sh', '-ec', START_DATABASE])}
    stop_signal: SIGINT
    stop_grace_period: 30s
    networks: {backend: {aliases: [db]}}
    volumes: ['rows:/data', ${PROGRAMS}]
    deploy:
      labels: {shoal.accept: 'service:shop_web:5432, backup:5432'}
      restart_policy: {delay: 1s}
  backup:
    image: ${BASE_IMAGE}
    command: ${JSON.stringify(['sh', '-c', BACK_UP])}
    environment: {TASK: '{{.Task.ID}}'}
    networks: [backend]
    volumes: [${PROGRAMS}]
    deploy:
      mode: replicated-job
      labels: {shoal.schedule: '*/20 * * * * *'}
networks:
  backend: {external: true}
volumes:
  rows:
`,
  'blog/compose.yml': `
services:
  web:
    image: ${BASE_IMAGE}
    command: ${JSON.stringify(['sh', '-ec', START_BLOG])}
    networks: [backend]
    stop_grace_period: 1s
    deploy:
      replicas: 2
      labels: {shoal.http.host: ${BLOG}}
networks:
  backend: {external: true}
`,
};

/** An empty repository with cheap keys. With restic's own, key derivation takes most of a step's CPU time. */
export async function writeRepository(folder: string): Promise<void> {
  if (existsSync(join(folder, 'backups'))) return;
  writeFileSync(join(folder, 'password'), 'secret');
  await createCheapRepository(join(folder, 'backups'), 'secret').addNodeKey();
}

export function writeSources(folder: string): void {
  for (const [name, text] of Object.entries(FILES)) {
    const path = join(folder, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
    if (text.startsWith('#!')) chmodSync(path, 0o755);
  }
  cpSync(compileLoad('name-task'), join(folder, 'shop/clock/name-task'));
}
