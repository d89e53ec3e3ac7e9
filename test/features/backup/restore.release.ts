/** Restores PostgreSQL from a dump, and a service with a volume and a bind mount from files, with failures on the way. */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { scratch, shoalArgv, TestLab } from '../../e2e/support/lab.ts';
import { run } from '../../e2e/support/process.ts';
import { importTestImage, TEST_IMAGE } from '../../support/image.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { createCheapRepository } from '../../support/restic.ts';
import { until } from '../../support/until.ts';
import { POSTGRES, PSQL } from './support/databases.ts';

const timeout = 1_800_000;
const WAIT = { timeoutMs: 300_000, pollMs: 500 };
const skip = skipUnless('lab', 'dockerd', 'podman', 'restic', POSTGRES);

const SERVER = `chmod 1777 /tmp
if [ ! -e /data/PG_VERSION ]; then
  chown nobody /data
  /bin/su nobody -c '${POSTGRES}/initdb -D /data -U app -A trust --locale=C --no-sync --wal-segsize=1'
  echo 'host all all all trust' >>/data/pg_hba.conf
fi
exec /bin/su nobody -c 'exec ${POSTGRES}/postgres -D /data -h "*" -k /tmp'`;

/** Files in `dir` make the restore command fail or hang, and keep `files` from stopping. */
function describeStack(dir: string) {
  const deploy = (...labels: string[]) => ({
    labels: ['shoal.volumes=pinned', 'shoal.drain=0', ...labels],
    restart_policy: { condition: 'on-failure' },
  });
  const db = {
    image: TEST_IMAGE,
    command: ['sh', '-ec', SERVER],
    stop_signal: 'SIGINT',
    ports: ['5432:5432'],
    volumes: [
      'db:/data',
      `${dir}:/control:ro`,
      ...['/usr', '/lib', '/lib64'].filter(existsSync).map((path) => `${path}:${path}:ro`),
    ],
    deploy: deploy(
      `shoal.backup.dump=${POSTGRES}/pg_dump -h /tmp -U app postgres`,
      `shoal.backup.restore=${PSQL}; while [ -e /control/hang ]; do sleep 1; done; test ! -e /control/fail`,
    ),
  };
  const files = {
    image: TEST_IMAGE,
    command: [
      'sh',
      '-c',
      `trap 'touch /bind/stopping; while [ -e /control/linger ]; do sleep 1; done; exit' TERM; echo start >>/data/log; sleep 9999 & wait`,
    ],
    stop_grace_period: '5m',
    volumes: ['files:/data', `${dir}/bind:/bind`, `${dir}:/control:ro`],
    deploy: deploy(),
  };
  return { services: { db, files }, volumes: { db: {}, files: {} } };
}

async function checkRestores(t: Test, engine: 'docker' | 'podman') {
  const lab = await TestLab.up(t, { nodes: 2, engine });
  importTestImage([lab.lab.engine('node1').socket]);
  const onManager = (...argv: string[]) =>
    run(lab.lab.commandIn('node1', argv), { env: lab.lab.envOf('node1'), timeoutMs: 600_000 });
  const attempt = async (line: string) => {
    const result = await onManager(...shoalArgv, ...line.split(' '));
    t.comment(`$ shoal ${line}\n${result.stdout}${result.stderr}`);
    return result;
  };
  const shoal = async (line: string) => {
    const { code, stdout, stderr } = await attempt(line);
    if (code !== 0) throw new Error(`shoal ${line}: ${stderr}`);
    return stdout;
  };
  const sql = (text: string) =>
    until(text, { ...WAIT, pollMs: 2_000 }, async () => {
      const target = `host=${lab.address('node1')} user=app dbname=postgres connect_timeout=10`;
      const { code, stdout, stderr } = await onManager(`${POSTGRES}/psql`, target, '-Atc', text);
      if (code === 0) return stdout.trim();
      // Code 2 is a connection error. PostgreSQL listens before it accepts connections.
      if (code !== 2) throw new Error(`${text}: ${stderr}`);
      t.comment(`retrying: ${stderr}`);
      return undefined;
    });
  const count = () => sql('select count(*) from orders');
  const dir = scratch(t);
  const write = (name: string, text = '') => writeFileSync(join(dir, name), text);
  const read = (path: string) => readFileSync(path, 'utf8');
  mkdirSync(join(dir, 'bind'));
  write('bind/note', 'first');
  write('password', 'secret');
  write('compose.json', JSON.stringify(describeStack(dir)));
  await createCheapRepository(join(dir, 'repository'), 'secret').addNodeKey();

  await shoal('node update --availability pause node1');
  await shoal(`stack deploy --wait --resolve-image never -c ${dir}/compose.json s`);
  await shoal('node update --availability active node1');
  await sql('create table orders as select generate_series(1, 50000) id');
  await shoal(
    `backup setup ${dir}/repository --password-file ${dir}/password --image host --schedule never --keep last=5`,
  );
  const [, first] = /s_files\.1: saved as (\w+)/.exec(await shoal('backup run')) ?? [];
  write('bind/note', 'second');
  await shoal('backup run');
  write('bind/note', 'live');
  await sql('delete from orders where id > 7');

  t.match(await attempt('backup restore s_db --node node1'), {
    code: 1,
    stderr: /until you stop s_db\.1/,
  });
  t.match(await attempt(`backup restore s_db --backup ${first}`), {
    code: 1,
    stderr: /s_db\.1 has no mount for its \/bind/,
  });
  write('fail');
  t.match(await attempt('backup restore s_db'), {
    code: 1,
    stderr: /exited with code 1.*unchanged/s,
  });
  t.equal(await count(), '7', 'a failed load changes nothing');
  rmSync(join(dir, 'fail'));

  write('hang');
  const crashed = attempt('backup restore s_db --scratch');
  await until('the loader runs', WAIT, async () =>
    /shoal-drill-.* 1\/1/.test(await shoal('service ls')),
  );
  await lab.lab.stopAgent('node1', 'SIGKILL');
  t.not((await crashed).code, 0);
  await lab.lab.startAgent('node1');
  await until('the restarted manager removes the loader', WAIT, async () => {
    const { stdout } = await attempt('service ls');
    return stdout.includes('s_db') && !stdout.includes('shoal-drill-');
  });
  rmSync(join(dir, 'hang'));
  t.match(await shoal('backup restore s_db --scratch'), /s_db-scratch-/);
  t.equal(await count(), '7', 'nor does a drill');
  t.match(await shoal('backup restore s_db'), /kept as s_db-replaced-/);
  t.equal(await count(), '50000');

  write('linger');
  const interrupted = attempt('backup restore s_files');
  await until('the switch has begun', WAIT, () => existsSync(join(dir, 'bind/stopping')));
  await lab.lab.stopAgent('node1', 'SIGKILL');
  t.not((await interrupted).code, 0);
  rmSync(join(dir, 'linger'));
  await lab.lab.startAgent('node1');
  await until('the service runs again on its previous data', WAIT, async () => {
    const { stdout } = await attempt('service exec s_files cat /data/log /bind/note');
    return stdout.trim() === 'start\nstart\nlive';
  });
  const [, kept] =
    /kept as (\/\S+)/.exec(await shoal(`backup restore s_files --backup ${first}`)) ?? [];
  t.equal(read(`${dir}/bind/note`), 'first', 'the repetition restores the chosen backup');
  t.equal(read(`${kept}/note`), 'live');
  t.equal((await shoal('service exec s_files cat /data/log')).trim(), 'start\nstart');
  t.notMatch(
    `${await shoal('volume ls')} ${readdirSync(dir)}`,
    /shoal-(restore|drill)/,
    'nothing staged is left',
  );

  await lab.lab.partition(['node1', 'node2']);
  await until('node2 is down', WAIT, async () =>
    /down/i.test((await lab.nodeStates()).get('node2') ?? ''),
  );
  await until('status recommends the restore', WAIT, async () =>
    JSON.stringify(await lab.call('node1', 'GET', '/shoal/v1/problems')).includes(
      "permanently lost, 'shoal backup restore s_db.1'",
    ),
  );
  t.match(await shoal('backup restore s_db'), /on node1\n.*running/);
  t.equal(await count(), '50000', 'the database is back without its node');
}

t.setTimeout(2 * timeout);
for (const engine of ['docker', 'podman'] as const)
  t.test(`restores on ${engine} lose nothing, and can be repeated`, { skip, timeout }, (t) =>
    checkRestores(t, engine),
  );
