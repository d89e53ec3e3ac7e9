/** Databases under write load. Each transaction adds a row and increments a counter, so a torn copy shows. */
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { must } from '../../../e2e/support/process.ts';

export const POSTGRES = '/usr/lib/postgresql/15/bin';
export const PSQL = `${POSTGRES}/psql -h /tmp -U app -d postgres -qAtX -v ON_ERROR_STOP=1`;
const INITDB = `${POSTGRES}/initdb -U app -A trust --locale=C --data-checksums --no-sync --wal-segsize=1`;
const SCHEMA =
  'create table rows (id int primary key, body text); create index bodies on rows (body); create table total (n int); insert into total values (0);';
const write = (body: string) =>
  `begin; update total set n = n + 1; insert into rows select n, ${body} from total; commit;`;
const COUNT_IF_CONSISTENT =
  'select n from total where n = (select count(*) from rows) and n = (select max(id) from rows)';
const load = (body: string) =>
  `{ echo '${SCHEMA}'; while echo '${write(body).repeat(5)}'; do sleep 0.2; done; }`;

export function describeDatabases(image: string) {
  const deploy = (node: string, ...labels: string[]) => ({
    labels: ['shoal.volumes=pinned', ...labels],
    placement: { constraints: [`node.hostname==${node}`] },
  });
  const postgres = (volume: string) => ({
    image,
    command: [
      'sh',
      '-ec',
      `chown nobody /data; chmod 1777 /tmp
      /bin/su nobody -c '${INITDB} -D /data'
      /bin/su nobody -c '${POSTGRES}/pg_ctl -D /data -t 600 -o "-c listen_addresses= -k /tmp -c max_wal_size=2MB -c min_wal_size=2MB" start'
      ${load('repeat(md5(n::text), 10)')} | ${PSQL}`,
    ],
    volumes: [
      `${volume}:/data`,
      ...['/usr', '/lib', '/lib64'].filter(existsSync).map((dir) => `${dir}:${dir}:ro`),
    ],
  });
  // The pause widens the window in which a kill truncates the dump.
  const dump = `${POSTGRES}/pg_dump -h /tmp -U app postgres | { dd bs=2000 count=1; sleep 2; cat; }`;
  return {
    services: {
      copied: { ...postgres('copied'), deploy: deploy('node1') },
      dumped: { ...postgres('dumped'), deploy: deploy('node2', `shoal.backup.dump=${dump}`) },
      sqlite: {
        image: 'host',
        user: 'root',
        command: [
          'sh',
          '-ec',
          `${load('hex(randomblob(160))')} | sqlite3 -bail -cmd '.timeout 60000' -cmd 'pragma journal_mode=wal' /mnt/db`,
        ],
        volumes: ['sqlite:/mnt'],
        deploy: deploy('node3'),
      },
    },
    volumes: { copied: {}, dumped: {}, sqlite: {} },
  };
}

/** Returns the number of rows. Throws if the database is corrupt. */
export async function checkSqlite(path: string): Promise<number> {
  const output = await must([
    'sqlite3',
    '-cmd',
    '.timeout 60000',
    path,
    'pragma integrity_check',
    COUNT_IF_CONSISTENT,
  ]);
  if (!/^ok\n\d+\n$/.test(output)) throw new Error(`${path} is corrupt: ${output}`);
  return Number(output.slice(3));
}

/**
 * Starts PostgreSQL on `dir/data`, and returns the number of rows. Throws if the database is corrupt.
 *
 * @param dump Replaces the tables. The data directory is created if it is missing.
 */
export async function checkPostgres(dir: string, data: string, dump?: string): Promise<number> {
  rmSync(join(dir, data, 'postmaster.pid'), { force: true });
  await must(['chown', 'nobody', dir]);
  const psql = `${PSQL} -h ${dir}`;
  const script = `cd ${dir}
    ${dump === undefined ? '' : `[ -d ${data} ] || ${INITDB} -D ${data} >&2`}
    trap '${POSTGRES}/pg_ctl -s -D ${data} -m fast stop' EXIT
    ${POSTGRES}/pg_ctl -s -D ${data} -l log -t 200 -o '-F -c listen_addresses= -k ${dir}' start </dev/null || { cat log >&2; exit 1; }
    ${dump === undefined ? '' : `${psql} -c 'drop table if exists rows, total' -f - >&2`}
    ${POSTGRES}/pg_amcheck -h ${dir} -U app --install-missing --heapallindexed --parent-check -s public -i bodies postgres >&2
    ${psql} -c '${COUNT_IF_CONSISTENT}'`;
  const input = dump && readFileSync(dump, 'utf8');
  const output = await must(['setpriv', '--reuid=nobody', 'sh', '-ec', script], {
    input,
    timeoutMs: 300_000,
  });
  if (!/^\d+\n$/.test(output)) throw new Error(`the rows in ${dir} do not match their counter`);
  return Number(output);
}
