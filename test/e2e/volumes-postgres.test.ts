import { existsSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { builtProgram } from '../../src/base/io/package-root.ts';
import type { CaseResult } from '../chaos/cases.ts';
import { TestEngine } from '../support/engine.ts';
import { TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, shoalArgv, TestLab } from './support/lab.ts';
import { run, start } from './support/process.ts';
import { createVolumeUser } from './support/volumes.ts';

const VERSIONS = '/usr/lib/postgresql';
const [version] = existsSync(VERSIONS) ? readdirSync(VERSIONS) : [];
const bin = `${VERSIONS}/${version}/bin`;
const skip = skipUnless('engine') || skipUnless('lab', 'psql') || (!version && 'needs PostgreSQL');

/** No image can be pulled, so the container gets the host's programs. PostgreSQL checks its folder's owner and mode. */
const COMPOSE = `
services:
  db:
    image: ${TEST_IMAGE}
    command:
      - sh
      - -ec
      - |
        if [ ! -e /data/PG_VERSION ]; then
          chown nobody /data
          /bin/su nobody -c '${bin}/initdb -D /data -U app -A trust --data-checksums --no-sync'
          echo 'host all all all trust' >> /data/pg_hba.conf
        fi
        exec /bin/su nobody -c 'exec ${bin}/postgres -D /data -h "*" -k /data'
    stop_signal: SIGINT
    stop_grace_period: 60s
    ports: ['5432:5432']
    volumes: ['data:/data', ${['/usr', '/lib', '/lib64'].filter(existsSync).map((path) => `'${path}:${path}:ro'`)}]
    deploy:
      labels: [shoal.volumes=pinned, shoal.drain=0]
      update_config: { order: start-first }
volumes: { data: {} }`;

t.test('PostgreSQL keeps its rows', { skip, timeout: 900_000 }, async (t) => {
  const engines = await Promise.all([TestEngine.up(t), TestEngine.up(t)]);
  const lab = await TestLab.up(t, { nodes: 3 }, (index) => [
    '--engine-socket',
    engines[index - 1]?.socket ?? 'none',
  ]);
  const { attempt, shoal, listTasks, untilRuns, untilWaits, untilStopped } = createVolumeUser(lab);
  const dir = scratch(t);
  const file = join(dir, 'compose.yaml');
  writeFileSync(file, COMPOSE);
  const deploy = () => shoal(`stack deploy --detach --resolve-image never -c ${file} shop`);
  const sql = async (text: string) => {
    const target = `host=${lab.lab.node('node1').address} user=app dbname=postgres connect_timeout=3`;
    const argv = lab.lab.commandIn('node1', ['psql', target, '-qAtc', text]);
    const { code, stdout } = await run(argv);
    return code === 0 && stdout;
  };
  const read = () =>
    until('the database answers', 120_000, () =>
      sql("select count(*), md5(string_agg(text, '' order by id)) from orders"),
    );

  await deploy();
  const home = await untilRuns();
  const other = home === 'node2' ? 'node3' : 'node2';
  await until('the database is up', 120_000, () => sql('select 1'));
  await sql(
    'create table orders as select id, md5(id::text) text from generate_series(1, 200000) id',
  );
  const rows = await read();
  t.match(rows, /^200000\|/);

  // The node is cut off for a while.
  const before = (await listTasks()).map(({ ID }) => ID);
  await run(lab.lab.commandIn(home, ['ip', 'link', 'set', 'eth0', 'down']));
  await untilWaits(`on node ${home}, which is down`);
  const { stdout } = await attempt('status');
  t.match(stdout.replace(/\s+/g, ' '), /waits for its data .*shoal volume release shop_db\.1/);
  await run(lab.lab.commandIn(home, ['ip', 'link', 'set', 'eth0', 'up']));
  t.equal(await read(), rows);
  t.strictSame(
    (await listTasks()).map(({ ID }) => ID),
    before,
    'no task was replaced',
  );

  // The service is updated, rebalanced and deployed anew.
  await shoal('service update --force shop_db');
  t.match(await shoal('service rebalance --with-volumes'), /shop_db stays: .* pinned/);
  await shoal('stack rm shop');
  await deploy();
  t.equal(await read(), rows);
  t.equal(await untilRuns(), home);

  // The stopped replica's volume survives a prune. The target of a move loses its agent.
  await shoal('service scale --detach shop_db=0');
  await untilStopped();
  const engine = engines[home === 'node2' ? 0 : 1]!;
  await until('the volume has a keeper', 60_000, () =>
    engine.docker('ps', '-q', '--filter', 'name=shoal-keeper.shop_data'),
  );
  engine.docker('system', 'prune', '--force', '--volumes');
  await shoal(`volume export shop_data ${dir}/backup.tar`);
  const argv = [...shoalArgv, 'volume', 'move', 'shop_db', other];
  const moving = start(t, argv, { env: lab.lab.envOf('node1') });
  const volumes = join(engines[other === 'node2' ? 0 : 1]?.dir ?? '', 'data/volumes');
  await until('the copy has begun', 60_000, () =>
    existsSync(join(volumes, 'shoal-incoming-shop_data')),
  );
  await lab.lab.stopAgent(other, 'SIGKILL');
  t.match(await moving.finished, { code: 1, stderr: /repeat the command/ });
  await lab.lab.startAgent(other, {
    extraFlags: ['--engine-socket', engines[other === 'node2' ? 0 : 1]?.socket ?? ''],
  });
  const listed = await until('the node answers', 60_000, async () => {
    const { code, stdout } = await attempt('volume ls');
    return code === 0 && stdout;
  });
  t.match(listed, new RegExp(`^shop_data +${home} .* shop_db\\.1$`, 'm'));
  await shoal(`volume move shop_db ${other}`);
  const remove = `volume rm --node ${home} shop_data`;
  t.match(await attempt(remove), { code: 1, stderr: /no task has run on the copy/ });
  await shoal('service scale --detach shop_db=1');
  t.equal(await read(), rows);
  t.equal(await untilRuns(), other);
  await shoal(remove);

  // The node is lost for good, and a backup takes its place.
  await run(lab.lab.commandIn(other, ['ip', 'link', 'set', 'eth0', 'down']));
  await untilWaits('which is down');
  await shoal(`node rm ${other}`);
  await untilWaits(`on node ${other}, which was removed`);
  const imported = await shoal(`volume import --node ${home} shop_data ${dir}/backup.tar`);
  t.match(imported, `'shoal volume pin shop_db.1 ${home}'`);
  await shoal(`volume pin shop_db.1 ${home}`);
  t.equal(await read(), rows);
});

t.test('random operations and kills lose no row', { skip, timeout: 900_000 }, async (t) => {
  const flags = ['--only', 'rename,move,reinstall', '--operations', '3', '--json'];
  const argv = [process.execPath, builtProgram('test/chaos/chaos.js'), 'volumes', ...flags];
  const { code, stdout, stderr } = await run(argv, { timeoutMs: 800_000 });
  const results = JSON.parse(stdout || '[]') as CaseResult[];
  for (const { name, isGood, text } of results) t.ok(isGood, `${name}: ${text}`);
  t.strictSame([code, results.length], [0, 4], stderr);
});
