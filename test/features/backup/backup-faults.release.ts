/**
 * Backs up databases under load while agents, the leader and the repository are killed. Every backup that is listed as
 * good must restore with plain restic. SHOAL_BACKUP_SEED and SHOAL_BACKUP_ROUNDS choose the faults.
 */
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { AgentClient } from '../../../src/cli/client/agent-client.ts';
import { parseSnapshotFile } from '../../../src/control/index.ts';
import type { Backup } from '../../../src/features/backup/core/catalog.ts';
import type { BackupStatus } from '../../../src/features/backup/core/status.ts';
import { decryptState } from '../../../src/features/backup/restic/keys.ts';
import { scratch, shoalArgv, TestLab } from '../../e2e/support/lab.ts';
import { createVolumeUser } from '../../e2e/support/volumes.ts';
import { dockerAt } from '../../support/engine.ts';
import { importImage, importTestImage, TEST_IMAGE } from '../../support/image.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { TOOLS_CACHE } from '../../support/tools.ts';
import { until } from '../../support/until.ts';
import {
  checkPostgres,
  checkSqlite,
  describeDatabases,
  POSTGRES,
  PSQL,
} from './support/databases.ts';
import { MINIO, PASSWORD, startRepository } from './support/servers.ts';

const SEED = Number(process.env['SHOAL_BACKUP_SEED'] ?? 1);
const ROUNDS = Number(process.env['SHOAL_BACKUP_ROUNDS'] ?? 6);
const CURRENT_RESTIC = join(TOOLS_CACHE, 'restic/bin/restic');
const RESTIC_IMAGE = 'shoal-test/restic:1';
const NODES = ['node1', 'node2', 'node3'];
const WAIT = { timeoutMs: 600_000, pollMs: 500 };

const skip = skipUnless(
  'lab',
  'dockerd',
  'restic',
  'sqlite3',
  'sshd',
  MINIO,
  CURRENT_RESTIC,
  POSTGRES,
);

t.setTimeout(3_600_000);
t.test(`every good backup restores (seed ${SEED})`, { skip, timeout: 3_600_000 }, async (t) => {
  const prng = new Prng(SEED);
  const lab = await TestLab.up(t, { nodes: 3, managers: 3, engine: 'docker' });
  const { attempt } = createVolumeUser(lab);
  const shoal = (line: string) => lab.on('node1', ...shoalArgv, ...line.split(' '));
  const sockets = NODES.map((node) => lab.lab.engine(node).socket);
  importTestImage(sockets.slice(0, 1));
  importImage(sockets, RESTIC_IMAGE, { programs: [CURRENT_RESTIC, 'ssh'] });
  const [built = ''] =
    /shoal\.invalid\S+/.exec(
      await lab.on(
        'node1',
        'env',
        `SHOAL_BUILDER=unix://${sockets[0]}`,
        ...shoalArgv,
        'image',
        'push',
        TEST_IMAGE,
      ),
    ) ?? [];
  const work = scratch(t);
  writeFileSync(join(work, 'compose.json'), JSON.stringify(describeDatabases(built)));
  await shoal(`stack deploy --detach -c ${work}/compose.json db`);
  const address = lab.address('node1').replace(/\d+$/, '200');
  const host = await lab.addHost(t, `${address}/24`);

  const countPostgres = (node: string, name: string) => {
    const engine = lab.lab.engine(node);
    // The idle container that protects the volume from a prune mounts it too.
    const id = dockerAt(engine, 'ps', '-q', '-f', `volume=${name}`, '-f', `name=^${name}`);
    return Number(dockerAt(engine, 'exec', id, ...PSQL.split(' '), '-c', 'select n from total'));
  };
  const sqlite = join(lab.lab.node('node3').dataDir, 'host/volumes/db_sqlite/_data/db');
  const countRows = async (): Promise<Record<string, number>> => ({
    'db_copied.1': countPostgres('node1', 'db_copied'),
    'db_dumped.1': countPostgres('node2', 'db_dumped'),
    'db_sqlite.1': existsSync(sqlite) ? await checkSqlite(sqlite) : 0,
  });
  const committed: { atMs: number; rows: Record<string, number> }[] = [];
  const untilAllWrite = () =>
    until('all databases accept writes', { ...WAIT, pollMs: 3_000 }, async () => {
      const rows = await countRows().catch((error) => void t.comment(String(error).slice(-120)));
      const last = committed.at(-1)?.rows;
      if (!rows || Object.entries(rows).some(([item, n]) => n <= (last?.[item] ?? 0))) return false;
      return committed.push({ atMs: Date.now(), rows });
    });
  const untilStatus = (what: string, holds: (status: BackupStatus) => boolean) =>
    until(what, WAIT, async () => {
      const status = (await lab.call('node1', 'GET', '/shoal/v1/backup').catch(() => undefined)) as
        | BackupStatus
        | undefined;
      return status && holds(status) ? status : undefined;
    });
  const findLeader = () =>
    until('a leader', WAIT, async () => {
      const nodes = await new AgentClient(lab.lab.node('node1').socket).get('/nodes');
      return nodes.find(({ ManagerStatus }) => ManagerStatus?.Leader)?.Description.Hostname;
    });

  for (const [kind, image, otherImage] of [
    ['sftp', 'host', RESTIC_IMAGE],
    ['s3', RESTIC_IMAGE, 'host'],
  ] as const)
    await t.test(kind, { timeout: 1_800_000 }, async (t) => {
      const server = await startRepository(t, kind, host, address, scratch(t));
      for (const [flag, stderr] of server.mistakes)
        t.match(
          await attempt(`${server.setup} ${flag} --image ${image}`),
          { code: 1, stderr },
          `${kind}: ${stderr.source}`,
        );
      await shoal(`${server.setup} --image ${image} --schedule never --keep last=999`);
      const reported = new Set<string>();
      const victims = prng.shuffle(['leader', 'agent', 'repository']);
      for (let round = 0; round < ROUNDS; round++) {
        const victim = victims[round % victims.length];
        // The images and the state come first, and the databases then run concurrently.
        const results = prng.chance(0.7) ? 2 : prng.nextBelow(6);
        const delayMs = prng.nextBelow(3_000);
        await untilAllWrite();
        const leader = await findLeader();
        const { after } = (await lab.call('node1', 'POST', '/shoal/v1/backup/run')) as {
          after: number;
        };
        await untilStatus(
          'the run advances',
          ({ run, items }) =>
            run > after && items.filter((one) => one.run > after).length >= results,
        );
        await sleep(delayMs);
        // Aim at a transfer. There is none if the run has just ended.
        if (victim === 'repository')
          await until(
            'restic has a lock',
            { timeoutMs: 30_000, pollMs: 20 },
            server.isLocked,
          ).catch(() => {});
        const node =
          victim === 'leader'
            ? leader
            : (NODES.filter((one) => one !== leader)[prng.nextBelow(2)] ?? '');
        await (victim === 'repository' ? server.kill() : lab.lab.stopAgent(node, 'SIGKILL'));
        await sleep(prng.nextBelow(3_000));
        await (victim === 'repository' ? server.start() : lab.lab.startAgent(node));
        // Stands in for the 30 minutes after which the lock of a broken connection expires.
        if (victim === 'repository') await server.restic('unlock', '--remove-all');
        const { items, maintenanceError } = await untilStatus(
          'the run ends',
          ({ state, run }) => run > after && state === 'idle',
        );
        t.ok(
          items.every(({ run }) => run > after),
          `${kind}: the run finished after the ${victim} was killed`,
        );
        for (const { item, success, failure } of items) {
          if (success) reported.add(success.id);
          t.comment(`${item}: ${failure?.error ?? 'good'}`);
        }
        t.comment(`maintenance: ${maintenanceError ?? 'good'}`);
      }

      await untilAllWrite();
      const due = await untilStatus('no retry is running', ({ state }) => state === 'idle');
      // This time has just passed, after the start of the last run.
      const now = new Date();
      const schedule = `${now.getUTCSeconds()} ${now.getUTCMinutes()} * * * *`;
      await lab.on(
        'node1',
        ...shoalArgv,
        ...server.setup.split(' '),
        '--image',
        otherImage,
        '--schedule',
        schedule,
      );
      const last = await untilStatus(
        'a scheduled run ends',
        ({ state, items }) => state === 'idle' && items.every(({ run }) => run > due.run),
      );
      t.strictSame(
        [...last.items.map(({ failure }) => failure?.error), last.maintenanceError].filter(Boolean),
        [],
        `${kind}: a scheduled run with the other restic succeeds`,
      );

      const backups: Backup[] = JSON.parse(await shoal('backup ls --all --json'));
      t.equal(new Set(backups.map(({ item }) => item)).size, 5);
      t.strictSame(
        [...reported].filter((id) => !backups.some((one) => one.id === id)),
        [],
        'each reported success is listed',
      );
      t.equal(
        JSON.parse(await server.restic('snapshots', '--json')).length,
        backups.length * 2,
        'failed backups left no snapshot',
      );
      await shoal('backup disable');
      for (const { id, item, method, atMs, dataSnapshot } of backups) {
        const dir = scratch(t);
        await server.restic('restore', '--no-lock', dataSnapshot, '--target', dir);
        const read = (name: string) => readFileSync(join(dir, name));
        if (method === 'state')
          await t.resolves(
            decryptState(read('swarm.snapshot'), PASSWORD).then(parseSnapshotFile),
            `${item} ${id}`,
          );
        else if (method === 'images') {
          const intact = readdirSync(dir).filter(
            (name) => createHash('sha256').update(read(name)).digest('hex') === name,
          );
          t.equal(intact.length, 2, `${item} ${id} has the configuration and the layer`);
        } else {
          const rows = await (item === 'db_sqlite.1'
            ? checkSqlite(join(dir, 'db_sqlite/db'))
            : method === 'dump'
              ? checkPostgres(work, 'loaded', join(dir, 'dump'))
              : checkPostgres(dir, item.replace('.1', '')));
          const least = committed.findLast((one) => one.atMs <= atMs)?.rows[item] ?? Infinity;
          t.ok(
            rows >= least,
            `${item} ${id} (${method}) is intact with ${rows} rows; ${least} were committed before`,
          );
        }
        rmSync(dir, { recursive: true });
      }
      await server.restic('check', '--read-data');
    });
  for (const node of NODES) {
    t.equal(
      dockerAt(lab.lab.engine(node), 'ps', '-aq', '-f', 'name=shoal-restic'),
      '',
      `${node} has no restic container`,
    );
    const path = join(lab.lab.node(node).dataDir, 'backup-scratch');
    t.strictSame(readdirSync(path), []);
  }
});
