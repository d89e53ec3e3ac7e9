/**
 * The manager of 0.8 has autolock, and `unlock-key` holds its key. Its snapshot is a state that was restored from the
 * second run in `backup-0.8.tar.gz`. The services `old-…` are in that snapshot, and the log repeats their history for
 * `new-…`. Only `trust_enforce` is missing from the log, because a swarm issues it once.
 */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { OwnRecords } from '../../../src/agent/swarm/own-records.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import type { TaskJson } from '../../../src/cli/client/docker-json.ts';
import { AssignmentsFile, savedEra } from '../../../src/control/dispatch/io/assignments-file.ts';
import { loadIdentity } from '../../../src/control/identity/index.ts';
import { loadedBy, reopenVault } from '../../../src/control/manager/manager-disk.ts';
import type { KeyStore } from '../../../src/control/raft/index.ts';
import {
  clusterOf,
  type ReadonlyState,
  type StoreChange,
} from '../../../src/control/store/index.ts';
import { PinFile } from '../../../src/data-process/routes/io/pin-file.ts';
import { HostRecord } from '../../../src/dataplane/host/io/record.ts';
import { hostPortLinkId } from '../../../src/model/host-port-subnet.ts';
import { TaskJournal } from '../../../src/runtime/io/task-journal.ts';
import { shoalArgv, type TestLab } from '../../e2e/support/lab.ts';
import { until } from '../../support/until.ts';
import { findService, replayStore } from './replay.ts';

const MANAGER = '5rtp63rzruhm7nyt5hf6dcsjn';
const WORKER = '592sqotosfxwg508vtvwkq3le';
const NODE3 = '43ukbci1l0qn8exy2b0lj5cdu';
const NODE4 = '4tdhxa3gmj3ag6lwpmp2ue88j';
const ERA = 1798914861863;

/** The values that differ between the snapshot and the end of the log. */
const IN_SNAPSHOT = {
  prefix: 'old',
  degradedSinceMs: 1798914744118,
  erringMs: 20170,
  address: '10.60.0.17/24',
  worker: { description: { hostname: 'till' }, formerHostname: 'node2', refusedHostname: 'node1' },
  removed: { [NODE3]: 'node3' } as Record<string, string>,
  certificateExpiriesMs: [2114274685000],
  rotation: { nextPart: 2, startsMs: [1798914758307], isDamaged: false },
  filled: { name: 'logs', disk: '/srv' } as object,
};
type Expected = typeof IN_SNAPSHOT;
const AFTER_LOG: Expected = {
  prefix: 'new',
  degradedSinceMs: 1798914925243,
  erringMs: 20023,
  address: '10.60.0.26/24',
  worker: { description: { hostname: 'kiosk' }, formerHostname: 'till', refusedHostname: 'node4' },
  removed: { [NODE3]: 'node3', [NODE4]: 'node4' },
  certificateExpiriesMs: [2114274685000, 2114274744000],
  rotation: {
    nextPart: 4,
    startsMs: [1798914758307, 1798914962942, 1798915049008],
    isDamaged: false,
  },
  filled: { name: 'logs', disk: '/srv', backup: '5969fcd2dd20' },
};

const readUnlockKey = (dataDir: string) => readFileSync(join(dataDir, 'unlock-key'), 'utf8').trim();

/** Two sites were updated from status 200 to 500. One is still held; the other was continued, and then updated to 401. */
function checkUpdates(
  t: Test,
  state: ReadonlyState,
  { prefix, degradedSinceMs, erringMs }: Expected,
): void {
  const findTask = (name: string, status: number) =>
    [...state.rows('task')].find(
      ({ serviceName, spec }) =>
        serviceName === `${prefix}-${name}` && spec.container.env?.includes(`STATUS=${status}`),
    );

  const overdue = findTask('held', 500);
  t.hasStrict(overdue, {
    status: {
      overdue: { symptom: 'internalError', previous: 'stopped', erringMs, ports: '80' },
      outage: 'errors',
    },
    ruling: { decision: 'alone', canRollBack: true },
    predecessor: { httpStatus: 200 },
  });
  t.hasStrict(findService(state, `${prefix}-held`)?.updateStatus?.verdict, {
    state: 'held',
    isDown: true,
    finding: { cause: 'task-overdue', task: overdue?.id },
    steps: ['wait', 'continue', 'rollback'],
  });
  t.hasStrict(findService(state, `${prefix}-repaired`), {
    standings: { isRepair: true, previous: 'served', degradedSinceMs },
    previousSpec: { task: { container: { env: ['STATUS=200'] } } },
  });
  t.hasStrict(findTask('repaired', 401), {
    status: { serving: { httpStatus: 401 } },
    predecessor: { isBroken: true },
  });
  t.hasStrict(findService(state, `${prefix}-reverted`), {
    standings: { current: 'served' },
    updateStatus: {
      verdict: {
        isRollback: true,
        rolledBackFor: { cause: 'task-failed', evidence: 'task: non-zero exit (1)' },
      },
    },
  });
  t.equal(findService(state, `${prefix}-unplaced`)?.updateStatus?.replacesNothing, true);
}

function checkTrust(t: Test, state: ReadonlyState, expected: Expected): void {
  t.hasStrict(clusterOf(state), { enforcesTrust: true });
  t.hasStrict(state.row('node', WORKER), {
    ...expected.worker,
    spec: { labels: { 'shoal.untrusted': 'true' } },
  });
  t.strictSame(
    Object.fromEntries(Array.from(state.rows('removed'), (one) => [one.nodeId, one.hostname])),
    expected.removed,
  );
  t.hasStrict(state.row('exposure', 'MWvOpEnGkLIxunxBuxshvQ'), {
    kind: 'secret',
    name: 'password',
    nodes: [MANAGER, ...Object.keys(expected.removed)],
  });
  const [certificate] = state.rows('certificate');
  const replaced = certificate?.replaced ?? [];
  t.strictSame(
    replaced.map(({ notAfterMs }) => notAfterMs),
    expected.certificateExpiriesMs,
  );
  for (const { chainPem, keyPem } of replaced)
    t.ok(
      new X509Certificate(chainPem).checkPrivateKey(createPrivateKey(keyPem)),
      'a replaced certificate has its key',
    );
}

function checkVolumes(
  t: Test,
  state: ReadonlyState,
  { prefix, address, rotation, filled }: Expected,
): void {
  t.strictSame(state.row('pin', `${prefix}-pinned`)?.pins[0]?.addresses, [
    { network: 'mesh', address },
  ]);
  const dump = {
    bytes: 5,
    copied: ['uploads', 'rows/keys'],
    replacedBytes: 5,
    serverBytes: 0,
    largest: ['/data/rows'],
  };
  t.hasStrict([...state.rows('backup')][0], {
    settings: { verify: 'rotate' },
    rotation,
    items: [
      { item: 'swarm' },
      { item: 'db.1', success: { dump, readBack: { bytes: 15, skippedBytes: 0 } } },
      { item: 'media.1', success: { changes: { count: 1, examples: ['/media/clock'] } } },
      { item: `logs.${MANAGER}`, success: { filled: [filled] } },
    ],
  });
}

/** Later entries of the log overwrite these results. */
function checkTransientValues(t: Test, changes: readonly StoreChange[]): void {
  const continued = changes.flatMap(({ table, after }) =>
    table === 'service' && after?.updateStatus?.isUnchecked ? after.spec.name : [],
  );
  t.strictSame([...new Set(continued)], ['new-unplaced', 'new-repaired'], 'service_continue');
  const [, adopted] = changes.filter((change) => change.table === 'backup');
  t.strictSame(
    adopted?.after?.items.map(({ success }) => success?.id),
    ['a72d275d6bef', 'f129ed6642d1', '83ab911f1010', 'b89c9a1390ac'],
    'adopt',
  );
}

async function checkAssignments(t: Test, dataDir: string, keys: KeyStore): Promise<void> {
  t.equal(await savedEra(dataDir), ERA, 'the public part needs no key');
  const identity = await loadIdentity(dataDir, loadedBy(keys));
  if (identity === undefined || 'locked' in identity) throw new Error("cannot read the node's key");
  const saved = await new AssignmentsFile(dataDir, identity.seed, silentLogger).read();
  if (saved === undefined) throw new Error('cannot read the encrypted assignments');
  const { cluster, nodes, grantLists, attachments, services } = saved.tables;
  t.hasStrict(cluster, {
    autolock: true,
    grantKeys: ['BT4qjMdhtZV1QGuX6R/gRau3WzLtBeBZLsP8o6VhQGY='],
  });
  t.hasStrict(Object.fromEntries(nodes)[WORKER], { isUntrusted: true });
  t.hasStrict(Object.fromEntries(grantLists ?? [])[WORKER], { version: 255, active: ['0LQL5cDL'] });
  t.match([...attachments.values()].find(({ key }) => key === 'ingress')?.grant, {
    era: ERA,
    serial: 5,
    signatures: [/^lFxQMe1SbZrWci/],
  });
  t.strictSame(
    [...services.values()].flatMap(({ memberKey }) => memberKey ?? []),
    [' perl member#'],
  );
}

function checkNodeFiles(t: Test, dataDir: string): void {
  const journal = new TaskJournal(join(dataDir, 'tasks.json'), new Map(), silentLogger);
  t.hasStrict(Object.fromEntries(journal.read()), {
    avv37te484nxfy0vf7bd3f7r3: { outage: 'closed' },
    ckn7gyygdst7tkxvuy7ix1j32: { outage: 'errors' },
    '87xipvtmx8zmylta8agqkqfxi': { serving: { httpStatus: 401 } },
  });
  t.strictSame(new PinFile(dataDir, silentLogger).routes, {
    'dq87bqo8srtyg3zf39j9016vd 10.213.1.0/24': { '10.213.1.0/24': 'lan0' },
  });
  // The uplink's sysctl is recorded too, but expires with the boot.
  t.hasStrict(new HostRecord(dataDir, silentLogger).items.get('uplinks'), [
    { kind: 'table', name: 'shoal_uplinks' },
  ]);

  const records = new OwnRecords({
    dataDir,
    log: silentLogger,
    records: { publish: () => t.fail('a host-port link is published') },
    // As if only the task with the host-mode port were still running.
    identityOf: () => '7:4026533373',
    isIngress: () => true,
    topicOf: (networkId) => networkId,
    confirmedAssignments: () => undefined,
  });
  const ingressId = '20zvzx00spml75ykfx5anwe36';
  records.restore(new Set([ingressId]), '10.213.0.11');
  t.strictSame(
    records.inherited.get(hostPortLinkId('dkkh3dhhciouz75zyx2r3s159'))?.record.addresses,
    ['169.254.88.1/32', 'fd53:686f:616c:88::1/128'],
  );
  records.close(false);
}

/** Uses the agent's readers without an agent. They may change the directory. */
export async function checkFilesOf08(t: Test, dataDir: string): Promise<void> {
  const keys = await reopenVault(dataDir);
  keys.unlock(readUnlockKey(dataDir));
  const { snapshot, changes, replayed } = await replayStore(dataDir, keys);
  for (const check of [checkUpdates, checkTrust, checkVolumes]) {
    check(t, snapshot, IN_SNAPSHOT);
    check(t, replayed, AFTER_LOG);
  }
  t.strictSame(
    findService(replayed, 'blog_app')?.previousSpec?.task.container.env,
    ['V=2'],
    'dropsPrevious makes a failed version the rollback target',
  );
  checkTransientValues(t, changes);
  await checkAssignments(t, dataDir, keys);
  checkNodeFiles(t, dataDir);
}

export async function unlockManager(lab: TestLab): Promise<void> {
  await until(
    'the manager is locked',
    20_000,
    async () => (await lab.status('node1')).state === 'locked',
  );
  const UnlockKey = readUnlockKey(lab.lab.node('node1').dataDir);
  await lab.call('node1', 'POST', '/swarm/unlock', { UnlockKey });
}

/** Checks what a running manager derives from the stored values. */
export async function checkAdditionsOf08(t: Test, lab: TestLab): Promise<void> {
  const shoal = (...args: string[]) => lab.on('node1', ...shoalArgv, ...args);
  t.match(await shoal('swarm', 'join-token', '-q', 'untrusted'), /-ca6de7uq0hjn4zmabr7onwdva$/);
  t.hasStrict(await lab.call('node1', 'GET', '/shoal/v1/exposure/node4'), [
    {
      id: NODE4,
      isComplete: true,
      items: [{ kind: 'secret', name: 'password', state: 'current' }],
    },
  ]);
  const { stderr } = await lab.shoal('node1', 'backup', 'ls');
  t.match(stderr, /3 of 20 parts/);
  t.match(stderr, /logs has become empty.*5969fcd2dd20/);

  const findSuccessor = async () => {
    const tasks = (await lab.call(
      'node1',
      'GET',
      '/tasks?filters={"service":["db"]}',
    )) as TaskJson[];
    return tasks.find(
      ({ ID, Status }) => ID !== 'bhkdf8dxmaoqk7hszf84gi73r' && Status.State === 'running',
    );
  };
  await until(
    'the pinned replica has a new task',
    60_000,
    async () => (await findSuccessor()) !== undefined,
  );
  t.hasStrict(
    await findSuccessor(),
    { NetworksAttachments: [{ Addresses: ['10.60.0.8/24'] }] },
    'it keeps its address',
  );

  await shoal('service', 'rollback', '-d', 'new-repaired');
  t.hasStrict(
    await lab.call('node1', 'GET', '/services/new-repaired'),
    { Spec: { TaskTemplate: { ContainerSpec: { Env: ['STATUS=200'] } } } },
    'a rollback skips the version that did not serve',
  );
}
