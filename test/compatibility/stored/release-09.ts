/**
 * The manager of 0.9 has two uplinks, a disk at `/srv/disk` and a share at `/srv/share`. The services `old-…` are in its
 * snapshot, and the log repeats their history for `new-…`. Only the log has a group's switch, the end of a backup hold,
 * the release of a share's pin and a forced rollback, and only the snapshot has the fingerprint key.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { STATE_FILE, StateFile } from '../../../src/agent/host/state-file.ts';
import { hostRecordSchema } from '../../../src/agent/swarm/identity-origin.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import type { TaskJson } from '../../../src/cli/client/docker-json.ts';
import { AssignmentsFile } from '../../../src/control/dispatch/io/assignments-file.ts';
import { loadIdentity } from '../../../src/control/identity/index.ts';
import { loadedBy, reopenVault } from '../../../src/control/manager/manager-disk.ts';
import type { KeyStore } from '../../../src/control/raft/index.ts';
import type { ReadonlyState, StoreChange } from '../../../src/control/store/index.ts';
import { HostRecord } from '../../../src/dataplane/host/io/record.ts';
import {
  locateJournal,
  requireRevertible,
} from '../../../src/features/backup/restore/node/journal.ts';
import { MountDisks } from '../../../src/features/volumes/storage/mount-disks.ts';
import { Shares } from '../../../src/features/volumes/storage/shares.ts';
import { TaskJournal } from '../../../src/runtime/io/task-journal.ts';
import type { TestLab } from '../../e2e/support/lab.ts';
import { until } from '../../support/until.ts';
import { findService, replayStore } from './replay.ts';

const MANAGER = '6m8h8myup584bclq47vwnvgce';
const SHARE = { source: '/srv/share', type: 'fuse.rclone' };
const RESTORE_ATTEMPT = '723a0123';

/** The values that differ between the snapshot and the end of the log. */
const IN_SNAPSHOT = {
  prefix: 'old',
  keptAt: 439,
  skippedVersion: 418,
  deferredSinceMs: 1799149397851,
  hasLeft: { node1: undefined, node2: false, node3: true, node4: undefined } as object,
  exposureKey: '3zkix8FUDgDL_sK8_1uNy2._ba0zz89',
  crashingId: '1e78b49ee298',
};
type Expected = typeof IN_SNAPSHOT;
const AFTER_LOG: Expected = {
  prefix: 'new',
  keptAt: 1960,
  skippedVersion: 2070,
  deferredSinceMs: 1799149562135,
  hasLeft: { node1: undefined, node2: undefined, node3: true, node4: true },
  exposureKey: '6fevNaI1ri6TgdnPBxJw5B.b9QKHXen',
  crashingId: '11c251bcc8c9',
};

/** Returns the service's tasks, oldest first. */
const listTasks = (state: ReadonlyState, service: string) =>
  [...state.rows('task')]
    .filter(({ serviceName }) => serviceName === service)
    .sort((a, b) => a.createdAtMs - b.createdAtMs);

function checkSwitchovers(t: Test, state: ReadonlyState, expected: Expected): void {
  const tasksOf = (name: string) => listTasks(state, `${expected.prefix}-${name}`);
  const [resumed, failed] = tasksOf('reverted');
  t.hasStrict(resumed, { status: { state: 'running', suspensions: 1 } });
  t.hasStrict(failed, {
    switchover: {
      from: resumed?.id,
      nodeId: MANAGER,
      order: 'stop-first',
      stage: 'switch',
      monitorMs: 20_000,
      rollback: 'explicit',
    },
    status: { switchover: 'failed', causes: ['exit'] },
  });
  // A worker returned after the update, and the new version failed only there.
  t.strictSame(
    tasksOf('late').flatMap(({ skips }) => skips ?? []),
    [{ specVersion: expected.skippedVersion, evidence: 'task: non-zero exit (1)' }],
  );
  // The second replica crashed while the update was paused.
  t.hasStrict(
    tasksOf('kept').findLast(({ slot }) => slot === 2),
    { keptAt: expected.keptAt, spec: { container: { env: ['V=1'] } } },
  );
  // The node of all three members was drained, and then left.
  const [held, next] = tasksOf('quorum').filter(({ slot }) => slot === 3);
  t.hasStrict(held, { hold: { of: 'drain', cause: 'majority' } });
  t.hasStrict(next, { hasServed: true });
}

function checkServices(t: Test, state: ReadonlyState, { prefix, deferredSinceMs }: Expected): void {
  const serviceOf = (name: string) => findService(state, `${prefix}-${name}`);
  t.hasStrict(serviceOf('switched'), {
    standings: { isRolledOut: true },
    spec: { task: { placement: { constraints: ['node.labels.zone==*'], needsLabels: true } } },
  });
  t.hasStrict(serviceOf('kept')?.updateStatus?.verdict?.finding, { taskCauses: ['exit'] });
  t.hasStrict(serviceOf('forced'), {
    standings: { current: 'failed' },
    spec: { task: { container: { env: ['V=2'] } } },
  });
  t.hasStrict(serviceOf('pair_app')?.updateStatus, {
    deferral: { sinceMs: deferredSinceMs, retries: 0 },
    verdict: { state: 'held', finding: { cause: 'stack-changing' } },
  });
}

function checkFleet(t: Test, state: ReadonlyState, { prefix }: Expected): void {
  const instance = `${prefix}-shop-berlin`;
  t.hasStrict(state.row('stack', instance)?.releases, [{ origin: { fleetRelease: 1 } }]);
  t.hasStrict(findService(state, `${instance}_web`)?.spec.labels, {
    'shoal.site': 'site=berlin',
    'shoal.fleet': `${prefix}-shop`,
    'shoal.stack.after': `${instance}_db:started`,
  });
  t.hasStrict(
    [...state.rows('credential')].find(({ name }) => name === `${prefix}-ci`),
    { stacks: [`${prefix}-shop`], grants: ['sites'] },
  );
}

function checkSwarm(t: Test, state: ReadonlyState, expected: Expected): void {
  const { prefix } = expected;
  t.strictSame(
    Object.fromEntries(
      Array.from(state.rows('node'), ({ description, hasLeft }) => [description.hostname, hasLeft]),
    ),
    expected.hasLeft,
  );
  t.hasStrict(
    [...state.rows('network')].find(({ spec }) => spec.name === `${prefix}-media`),
    { isMulticastDefault: true },
  );
  t.hasStrict(
    [...state.rows('secrets')],
    [{ fingerprintKeys: ['daOo3CFVrSWOLTJYjmwP_sOPKiB6iaotFyb1kZ96sgg'] }],
  );
  t.hasStrict(state.row('exposure', expected.exposureKey), {
    name: `${prefix}-quorum`,
    part: 'PASSWORD',
  });
}

function checkVolumes(t: Test, state: ReadonlyState, { crashingId }: Expected): void {
  t.strictSame(state.row('node', MANAGER)?.description.shares, [SHARE]);
  const [backup] = state.rows('backup');
  t.hasStrict(Object.fromEntries(backup?.items.map((one) => [one.item, one.success]) ?? []), {
    'crashy.1': { id: crashingId, doubt: 'crashing' },
    'stopped.1': { doubt: 'undumped' },
    'twin1.1': { isApart: true },
    'files.1': { method: 'files' },
  });
}

/** Later entries of the log overwrite these results. */
function checkTransientValues(t: Test, changes: readonly StoreChange[]): void {
  const backups = changes.flatMap((change) =>
    change.table === 'backup' && change.after ? change.after : [],
  );
  const member = { nodeId: MANAGER, formerNodeId: MANAGER };
  t.strictSame(backups.findLast(({ switches }) => switches)?.switches, [
    {
      attempt: RESTORE_ATTEMPT,
      decision: 'commit',
      version: 1826,
      members: [{ item: 'kv.1', ...member, sources: ['kv1'] }],
    },
  ]);
  t.strictSame(
    backups.slice(-2).map(({ heldUntilMs }) => heldUntilMs),
    [1799149548045, 0],
    'hold_end',
  );
  t.strictSame(
    changes.flatMap(({ table, key, after }) => (table === 'pin' && key === 'files' ? !!after : [])),
    [true, true, true, false],
    "keepsTasks releases the pin of a share's restore",
  );
}

async function checkAssignments(t: Test, dataDir: string, keys: KeyStore): Promise<void> {
  const identity = await loadIdentity(dataDir, loadedBy(keys));
  if (identity === undefined || 'locked' in identity) throw new Error("cannot read the node's key");
  const saved = await new AssignmentsFile(dataDir, identity.seed, silentLogger).read();
  if (saved === undefined) throw new Error('cannot read the assignments');
  const { nodes, nodeLabels, services } = saved.tables;
  t.hasStrict(Object.fromEntries(nodes)[MANAGER], {
    raftId: 114065340899050,
    preferredUplink: 'wwan0',
    otherAddresses: ['10.215.0.11'],
  });
  t.hasStrict(nodeLabels, { site: 'berlin' });
  t.hasStrict(
    [...services.values()].find(({ name }) => name === 'new-shop-berlin_web')?.sitePorts,
    [{ publishedPort: 8002, targetPort: 8080 }],
  );
}

async function checkNodeFiles(t: Test, dataDir: string): Promise<void> {
  const journal = new TaskJournal(join(dataDir, 'tasks.json'), new Map(), silentLogger);
  t.hasStrict(Object.fromEntries(journal.read()), {
    '64urvsdkvnssgqe8cbzdatxak': { state: 'running', suspensions: 1 },
    '8xjtw1vacsrdkx6i4i3hbb4db': { switchover: 'failed', causes: ['exit'] },
    '1e1qfkynp515qs2oahal7zxwq': { switchover: 'passed' },
  });
  t.strictSame(new StateFile(join(dataDir, STATE_FILE)).swarm?.home, {
    interfaceName: 'eth0',
    address: '10.213.0.11',
    isExplicit: true,
  });
  t.strictSame(
    hostRecordSchema.parse(JSON.parse(readFileSync(join(dataDir, 'identity/host'), 'utf8'))),
    { serials: [], macs: ['KJDmOLwOLfqD_p68Xld5JluixLb5NMfWmvXCoVz_kRU'], inode: '18' },
  );
  // The failover's routes and rules are recorded too, but expire with the boot.
  t.hasStrict(new HostRecord(dataDir, silentLogger).items.get('egress failover'), [
    { kind: 'table', name: 'shoal_failover' },
  ]);

  const disks = new MountDisks(dataDir, async () => new Set([SHARE.source]));
  t.strictSame(await disks.listLost(), [{ source: '/srv/disk/ledger', disk: '/srv/disk' }]);
  const shares = new Shares(dataDir, async () => []);
  await shares.refresh(0);
  t.strictSame(shares.value, [{ ...SHARE, isMissing: true }]);
  // An archive keeps no inodes, so the reader gets only as far as the search for the replaced data.
  await t.rejects(
    requireRevertible(locateJournal(dataDir, 'kv.1'), RESTORE_ATTEMPT),
    /kv1-replaced-20270105T114435-723a\/_data was removed or moved/,
  );
}

/** Uses the agent's readers without an agent. They may change the directory. */
export async function checkFilesOf09(t: Test, dataDir: string): Promise<void> {
  const keys = await reopenVault(dataDir);
  const { snapshot, changes, replayed } = await replayStore(dataDir, keys);
  for (const check of [checkSwitchovers, checkServices, checkFleet, checkSwarm, checkVolumes]) {
    check(t, snapshot, IN_SNAPSHOT);
    check(t, replayed, AFTER_LOG);
  }
  // Its node was cut off at the time of the snapshot.
  t.strictSame(
    listTasks(snapshot, 'old-absent').map(({ standsInFor }) => standsInFor),
    [undefined, 'dfmndi25dq56ztf8ry3pucsqe'],
  );
  checkTransientValues(t, changes);
  await checkAssignments(t, dataDir, keys);
  await checkNodeFiles(t, dataDir);
}

/** Checks what a running manager derives from the stored values. */
export async function checkAdditionsOf09(t: Test, lab: TestLab): Promise<void> {
  const shoal = async (...args: string[]) => (await lab.shoal('node1', ...args)).stdout;
  t.match(await shoal('stack', 'sites', 'new-shop'), /^berlin +1 /m);
  t.match(await shoal('backup', 'ls'), /crashy\.1 .* doubtful: crashing/);
  t.match(await shoal('node', 'exposure', 'node4'), /PASSWORD/);

  const findNewest = async (service: string, slot: number) => {
    const path = `/tasks?filters={"service":["${service}"],"desired-state":["running"]}`;
    return ((await lab.call('node1', 'GET', path)) as TaskJson[]).find(({ Slot }) => Slot === slot);
  };
  await until('the replica with the lost disk waits', 60_000, async () =>
    /\/srv\/disk, which is not mounted/.test(JSON.stringify((await findNewest('ledger', 1)) ?? {})),
  );
  await until('the replica of the paused update has a new task', 60_000, async () => {
    const task = await findNewest('new-kept', 2);
    return task !== undefined && task.ID !== '178atzppafo4rz9tpt2wu2lvk';
  });
  t.hasStrict(
    await findNewest('new-kept', 2),
    { Spec: { ContainerSpec: { Env: ['V=1'] } } },
    'it keeps its version',
  );
}
