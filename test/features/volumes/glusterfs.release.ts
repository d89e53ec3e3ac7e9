/**
 * PostgreSQL under write load, on a bind mount of GlusterFS. node1 is the manager and the client, and has only the empty
 * mount point. The other two nodes mount the share, each in the mount namespace of its agent.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { attempt } from '../../../src/base/attempt.ts';
import { labFolder, scratch, shoalArgv, TestLab } from '../../e2e/support/lab.ts';
import { must, run, start, type Teardown } from '../../e2e/support/process.ts';
import { createVolumeUser } from '../../e2e/support/volumes.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { createCheapRepository } from '../../support/restic.ts';
import { until } from '../../support/until.ts';

const VERSIONS = '/usr/lib/postgresql';
const [version] = existsSync(VERSIONS) ? readdirSync(VERSIONS) : [];
const BIN = `${VERSIONS}/${version}/bin`;
const skip = skipUnless('lab', 'restic', 'psql', 'glusterd', 'glusterfs', `${BIN}/postgres`);

/** Longer than the managers wait for a stopped agent before they replace its tasks. */
const AGENT_DOWN_MS = 110_000;

/** Its PID namespace ends with it, and takes the brick's process along. */
const SERVER = `
  for path in /run /var/lib/glusterd /var/log/glusterfs; do mount -t tmpfs scratch $path; done
  glusterd --no-daemon &
  until gluster volume list; do sleep 0.5; done
  gluster volume create share "$0:$1" force
  gluster volume start share
  echo share is ready; wait`;

async function startServer(t: Teardown, lab: TestLab, brick: string): Promise<string> {
  const address = lab.address('node1').replace(/\d+$/, '200');
  const host = await lab.addHost(t, `${address}/24`);
  const server = start(t, [
    ...['nsenter', `--net=${host.path}`, 'unshare', '--mount', '--pid', '--kill-child'],
    ...['--mount-proc', 'sh', '-ec', SERVER, address, brick],
  ]);
  await until('the server is ready', 120_000, () => server.output().includes('share is ready'));
  return address;
}

/** @returns The prefix of a command that runs in a new mount namespace, in which the share is mounted. */
async function mountShare(t: Teardown, lab: TestLab, node: string, server: string, path: string) {
  const { child } = start(
    t,
    lab.lab.commandIn(node, [
      ...['unshare', '--mount', '--propagation', 'slave', 'glusterfs', '--no-daemon'],
      ...[
        `--volfile-server=${server}`,
        '--volfile-id=share',
        `--log-file=${path}.${node}.log`,
        path,
      ],
    ]),
  );
  await until(`${node} has the share`, 60_000, () =>
    readFileSync(`/proc/${child.pid}/mountinfo`, 'utf8').includes(' fuse.glusterfs '),
  );
  return ['nsenter', `--mount=/proc/${child.pid}/ns/mnt`];
}

/** Initializes an empty directory, as the official image does. */
const composeFile = (source: string) => `
services:
  db:
    image: host
    user: nobody
    command:
      - sh
      - -ec
      - |
        if [ ! -e /data/pg/PG_VERSION ]; then
          initdb -D /data/pg -U app -A trust --locale=C --data-checksums --no-sync --wal-segsize=1
          echo 'host all all all trust' >>/data/pg/pg_hba.conf
        fi
        exec postgres -D /data/pg -h '*' -k /dev/shm
    environment: { PATH: '${BIN}:/usr/bin' }
    stop_signal: SIGINT
    stop_grace_period: 60s
    ports: ['5432:5432']
    volumes: ['${source}:/data']`;

t.setTimeout(1_800_000);
t.test('PostgreSQL on GlusterFS', { skip, timeout: 1_800_000 }, async (t) => {
  const lab = new TestLab(labFolder(t));
  await lab.lab.raise({ nodes: 3 });
  const dir = scratch(t);
  const [brick, share] = [join(dir, 'brick'), join(dir, 'share')];
  for (const path of [brick, share]) mkdirSync(path);
  await must(['chmod', '777', share]);
  const server = await startServer(t, lab, brick);
  const enter = new Map<string, readonly string[]>();
  const startAgent = (node: string) =>
    lab.lab.startAgent(node, { command: [...(enter.get(node) ?? []), ...shoalArgv] });
  for (const node of ['node2', 'node3']) {
    enter.set(node, await mountShare(t, lab, node, server, share));
    await startAgent(node);
  }
  await must([...(enter.get('node2') ?? []), 'chmod', '777', share]);
  await lab.lab.up({ nodes: 3 });

  const { attempt: attemptShoal, shoal, listTasks } = createVolumeUser(lab);
  const sql = (text: string) => {
    const target = `host=${lab.address('node1')} user=app dbname=postgres connect_timeout=3`;
    const argv = lab.lab.commandIn('node1', [`${BIN}/psql`, target, '-qAtc', text]);
    return run(argv, { timeoutMs: 20_000 });
  };
  /** Retries until the database answers. */
  const ask = async (text: string) => {
    const { stdout } = await until(text, 300_000, async () => {
      const finished = await sql(text);
      return finished.code === 0 && finished;
    });
    return stdout.trim();
  };
  const findHome = async () =>
    until('one task runs', 300_000, async () => {
      const rows = await shoal('service ps --filter desired-state=running s_db');
      return /(node\d) +Running +Running/.exec(rows)?.[1];
    });

  const acknowledged: number[] = [];
  const failures: string[] = [];
  let lastId = 0;
  /** Inserts rows while `work` runs, and then checks that all acknowledged rows exist. */
  const underLoad = async (work: () => Promise<void>) => {
    let isDone = false;
    const startMs = performance.now();
    failures.length = 0;
    const writing = (async () => {
      while (!isDone) {
        const id = ++lastId;
        const { code, stderr } = await sql(`insert into orders values (${id}, repeat('x', 1000))`);
        if (code === 0) acknowledged.push(id);
        else failures.push(`after ${Math.round(performance.now() - startMs)} ms: ${stderr}`);
        await delay(50);
      }
    })();
    const untilWritten = (count = acknowledged.length + 20) =>
      until('rows are written', 300_000, () => acknowledged.length >= count);
    try {
      await untilWritten();
      await work();
      await untilWritten();
    } finally {
      isDone = true;
      await writing;
    }
    t.comment(`${acknowledged.length} rows so far; ${failures.length} writes failed`);
    return listMissing();
  };
  const listMissing = async () => {
    const found = new Set((await ask('select id from orders')).split('\n').map(Number));
    return acknowledged.filter((id) => !found.has(id));
  };

  writeFileSync(join(dir, 'compose.yaml'), composeFile(share));
  await shoal('node update --availability pause node1');
  const said = await shoal(`stack deploy --detach -c ${dir}/compose.yaml s`);
  t.match(said, /writes to shared storage at \/data.*shoal\.replace-after=never/);
  await ask('create table if not exists orders (id int primary key, text text)');
  await shoal('node update --availability active node1');

  await t.test('a stopped agent causes no second server, and no failed write', async (t) => {
    const home = await findHome();
    const started = await ask('select pg_postmaster_start_time()');
    const missing = await underLoad(async () => {
      await lab.lab.stopAgent(home);
      await delay(AGENT_DOWN_MS);
      t.match((await attemptShoal('status --all')).stdout, new RegExp(`held on ${home} .*: s_db`));
      const tasks = (await listTasks()).filter(({ Status }) => Status.ContainerStatus?.PID);
      t.equal(tasks.length, 1, 'no other task has started');
      await startAgent(home);
    });
    t.strictSame({ missing, failures }, { missing: [], failures: [] });
    t.equal(await ask('select pg_postmaster_start_time()'), started);
  });

  await t.test('a backup under load restores every row that preceded it', async (t) => {
    writeFileSync(join(dir, 'password'), 'secret');
    await createCheapRepository(join(dir, 'repository'), 'secret').addNodeKey();
    await shoal(`backup setup ${dir}/repository --password-file ${dir}/password --schedule never`);
    let before = 0;
    const missing = await underLoad(async () => {
      before = acknowledged.length;
      t.match(await shoal('backup run'), /s_db\.1: saved as /);
    });
    t.strictSame(missing, []);
    await ask('truncate orders');
    t.comment(await shoal('backup restore s_db'));
    acknowledged.length = before;
    t.strictSame(await listMissing(), []);
    t.notMatch(await shoal('volume ls'), /s_db\.1/, 'the restore has not pinned the replica');
  });

  let survivor = '';
  await t.test('after the loss of its host it runs on the other node with the share', async (t) => {
    const home = await findHome();
    survivor = home === 'node2' ? 'node3' : 'node2';
    const missing = await underLoad(async () => {
      const tasks = (await listTasks()).filter(({ Status }) => Status.State === 'running');
      await lab.on(home, 'ip', 'link', 'set', 'eth0', 'down');
      await lab.lab.stopAgent(home, 'SIGKILL');
      const others = await must(['ip', 'netns', 'pids', lab.lab.node(home).netns]);
      const pids = [
        ...tasks.map(({ Status }) => Status.ContainerStatus?.PID),
        ...others.split('\n'),
      ];
      for (const pid of pids.map(Number).filter((pid) => pid > 1))
        attempt(() => process.kill(pid, 'SIGKILL'));
    });
    t.strictSame(missing, []);
    t.equal(await findHome(), survivor);
  });

  await t.test('it waits instead of starting on a node without the share', async (t) => {
    await shoal(`node update --availability drain ${survivor}`);
    await until('the task waits', 120_000, async () =>
      (await shoal('service ps --no-trunc s_db')).includes(`${share} is not mounted on 1 node`),
    );
    await until('the server has stopped', 120_000, async () => (await sql('select 1')).code !== 0);
    await shoal(`node update --availability active ${survivor}`);
    t.equal(await findHome(), survivor);
    t.strictSame(await listMissing(), []);
    t.strictSame(readdirSync(share), [], 'nothing was written to the empty mount point');
  });
});
