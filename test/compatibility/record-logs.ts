/**
 * Records the golden logs of a feature level; level 1 with the store of release 0.1:
 * `node test/compatibility/record-logs.ts LEVEL`
 */
import { join } from 'node:path';
import type { Command, CommandBody } from '../../src/control/store/core/command.ts';
import { levelRefusal } from '../../src/control/store/core/level.ts';
import { StoreMachine } from '../../src/control/store/core/machine.ts';
import { ONLY_ROW, type ReadonlyState } from '../../src/control/store/core/state.ts';
import { DEFAULT_SETTINGS } from '../../src/model/backup/settings.ts';
import type { NewTask, TaskStatus } from '../../src/model/service-model.ts';
import type { TaskId } from '../../src/model/swarm-model.ts';
import { buildReleased } from '../chaos/released.ts';
import {
  ACTOR,
  anyCommand,
  credential,
  serviceId,
  serviceSpec,
  TRUST,
  taskId,
} from '../control/store/core/commands.ts';
import {
  attachmentId,
  clusterCreate,
  networkId,
  networkSpec,
  node,
  nodeId,
} from '../control/support.ts';
import { ALERT_SETTINGS, makeAlert } from '../features/alerts/samples.ts';
import { fc } from '../support/properties.ts';
import { play, writeLogs } from './golden-log.ts';
import { additionsOfLevel12, proxyAttachments, untypedFacts } from './level-12-commands.ts';

const level = Number(process.argv[2]);
const SEEDS = [1, 2, 3, 4];
const COMMANDS = 1500;
const PENDING = { state: 'pending', atMs: 1, message: 'pending' } as const;

/** Removes a service's references to objects that do not exist. */
function withoutDangling(state: ReadonlyState, command: Command): Command {
  if ((command.kind !== 'service_create' && command.kind !== 'service_update') || !command.spec)
    return command;
  const { container, networks = [] } = command.spec.task;
  const { secrets = [], configs = [] } = container;
  const task = {
    container: {
      ...container,
      secrets: secrets.filter((one) => state.secretByName(one.secretName) === one.secretId),
      configs: configs.filter((one) => state.configByName(one.configName) === one.configId),
    },
    networks: networks.filter(({ target }) => state.row('network', target)),
  };
  const { name, mode } = state.row('service', command.id)?.spec ?? command.spec;
  return { ...command, spec: { ...command.spec, name, mode, task } };
}

/** From level 4 on, some services ask for much of what all share. */
function demanding(command: Command): Command {
  if (level < 4 || (command.kind !== 'service_create' && command.kind !== 'service_update'))
    return command;
  const { spec, atMs } = command;
  const port = {
    protocol: atMs % 2 ? 'sctp' : 'tcp',
    targetPort: 80,
    publishMode: 'ingress',
  } as const;
  const ports = Array.from({ length: atMs % 2 ? 1 : 2_100 }, () => port);
  const more =
    atMs % 3
      ? ({ mode: { kind: 'replicated', replicas: 30_000 } } as const)
      : ({ endpoint: { mode: 'vip', ports } } as const);
  return spec === undefined || atMs % 5 > 1 ? command : { ...command, spec: { ...spec, ...more } };
}

/** Makes a random command more likely to be accepted: current versions, and nodes of this level. */
function fitted(state: ReadonlyState, command: Command): Command {
  const specVersion = (id: string) => state.row('service', id)?.specVersion ?? 0;
  if (command.kind === 'task_create')
    return {
      ...command,
      task: { ...command.task, specVersion: specVersion(command.task.serviceId), status: PENDING },
    };
  if (command.kind === 'task_move') {
    const task = [...state.rows('task')].findLast(({ status }) => status.state === 'running');
    return task ? { ...command, from: task.id, specVersion: specVersion(task.serviceId) } : command;
  }
  if (command.kind === 'node_create' && level > 1) {
    const description = { ...command.node.description, featureLevel: level };
    return { ...command, node: { ...command.node, description } };
  }
  const observed =
    command.kind === 'node_observe' && level > 2 && state.row('node', command.nodeId);
  if (observed) {
    const step = state.row('secrets', ONLY_ROW)?.encryptionStep;
    const description = {
      ...observed.description,
      routes: [`10.0.${(command.atMs % 3) * 4}.0/22`],
      ...(step !== undefined && { encryption: { step } }),
    };
    return { ...command, observation: { ...command.observation, description } };
  }
  if ('specVersion' in command) return { ...command, specVersion: specVersion(command.id) };
  if (!('version' in command)) return command;
  const key = 'id' in command ? command.id : 'nodeId' in command ? command.nodeId : ONLY_ROW;
  const tables = ['cluster', 'node', 'secret', 'config', 'service'] as const;
  const [version = 0] = tables.flatMap((table) => state.row(table, key)?.version ?? []);
  return { ...command, version };
}

/** Random commands rarely get a task to run, so from level 6 on each log begins with some that can move. */
function* runningTasks(state: ReadonlyState): Generator<CommandBody> {
  for (const n of [0, 1, 2]) yield { kind: 'node_create', node: node(nodeId(n)) };
  yield { kind: 'service_create', id: serviceId(9), spec: serviceSpec('moving') };
  const specVersion = state.version;
  for (const slot of [1, 2]) {
    const status = { ...PENDING, state: 'running' } as const;
    const task = {
      id: taskId(slot),
      serviceId: serviceId(9),
      slot,
      nodeId: nodeId(0),
      specVersion,
    };
    yield { kind: 'task_create', task: { ...task, desiredState: 'running', status } };
  }
}

/** From level 7 on each log has a service with pins, under a name that random commands use. */
function* pinnedReplicas(state: ReadonlyState): Generator<CommandBody> {
  const mounts = [{ type: 'volume', source: 'data-{{.Task.Slot}}', target: '/data' }] as const;
  const task = { container: { image: 'host', mounts } };
  const spec = serviceSpec('web4', { labels: { 'shoal.volumes': 'pinned' }, task });
  yield { kind: 'service_create', id: serviceId(4), spec };
  const of = { serviceId: serviceId(4), specVersion: state.version, nodeId: nodeId(1) };
  const status = { ...PENDING, state: 'assigned' } as const;
  for (const slot of [1, 2])
    yield {
      kind: 'task_create',
      task: { ...of, id: taskId(slot + 2), slot, desiredState: 'running', status },
    };
}

/** From level 7 on each log has a scheduled job that has had each kind of run. */
function* scheduledRuns(state: ReadonlyState): Generator<CommandBody> {
  const id = serviceId(8);
  const labels = { 'shoal.schedule': '@daily' };
  const spec = serviceSpec('daily', { labels, mode: { kind: 'global-job' } });
  yield { kind: 'service_create', id, spec };
  const due = { kind: 'job_due', id, specVersion: state.version } as const;
  yield { ...due, iteration: 0, dueMs: 10, isSkipped: false };
  const task = { id: taskId(8), serviceId: id, slot: 0, specVersion: due.specVersion };
  yield { kind: 'task_create', task: { ...task, desiredState: 'ready', status: PENDING } };
  yield { ...due, iteration: 1, dueMs: 10, isSkipped: false };
  yield { ...due, iteration: 1, dueMs: 20, isSkipped: true };
  yield { kind: 'job_end', id, iteration: 1, hasFailed: true };
  if (level > 8) {
    yield { ...due, iteration: 1, dueMs: 1e9, isSkipped: false };
    yield { ...due, kind: 'job_rewind', iteration: 2, handledMs: 5 };
    yield { ...due, iteration: 2, dueMs: 10, isSkipped: false, isNext: true };
    yield { ...due, iteration: 2, dueMs: 30, isSkipped: false, isNext: true };
    yield { kind: 'job_end', id, iteration: 3, hasFailed: false };
  }
  const version = state.row('service', id)?.version ?? 0;
  const paused = { ...spec, labels: { 'shoal.schedule': 'never' } };
  yield { kind: 'service_update', id, version, authFrom: 'spec', spec: paused };
  yield { kind: 'job_run', id };
}

/** From level 9 on each log has a stack with more releases than are kept, of each origin and outcome. */
function* releases(state: ReadonlyState): Generator<CommandBody> {
  const id = serviceId(7);
  const specOf = (n: number) =>
    serviceSpec('shop_web', {
      labels: { 'com.docker.stack.namespace': 'shop' },
      task: { container: { image: `web:${n}`, env: [`V=${n >> 1}`] } },
    });
  yield { kind: 'service_create', id, spec: specOf(0) };
  for (let n = 1; n < 14; n++) {
    const turn = { stack: 'shop', id: `turn${n}` };
    const origin = { kind: 'deploy' } as const;
    const { version = 0 } = state.row('stack', 'shop') ?? {};
    yield { kind: 'stack_turn', turn, action: 'take', version, origin };
    for (const spec of [specOf(n), specOf(n)]) {
      const { version = 0 } = state.row('service', id) ?? {};
      yield { kind: 'service_update', id, version, authFrom: 'spec', spec, ...(n % 4 && { turn }) };
    }
    const of = { id, specVersion: state.row('service', id)?.specVersion ?? 0 };
    const updateStatus = { state: n % 2 ? 'paused' : 'rollback_started', message: 'bad' } as const;
    if (n % 3 === 0)
      yield { kind: n % 2 ? 'service_status' : 'service_rollback', ...of, updateStatus };
    yield { kind: 'stack_turn', turn, action: 'end', result: { outcome: 'deployed' } };
  }
}

/** From level 9 on each log has a site whose update moves its port. */
function* movedPort(state: ReadonlyState): Generator<CommandBody> {
  const id = serviceId(9);
  const [network] = [...state.rows('network')].filter(({ spec }) => !spec.ingress);
  const task = { container: { image: 'host' }, networks: network ? [{ target: network.id }] : [] };
  for (const port of ['80', '3000']) {
    const labels = { 'shoal.http.host': 'moving.test', 'shoal.http.port': port };
    const version = state.row('service', id)?.version ?? 0;
    const spec = serviceSpec('moving', { labels, task });
    yield { kind: 'service_update', id, version, authFrom: 'spec', spec };
  }
  const specVersion = state.row('service', id)?.specVersion ?? 0;
  const predecessor = {
    tcp: [9090],
    udp: [],
    ...(level > 9 && { startupMs: 1, standbyPorts: [9090] }),
  };
  const next = { id: taskId(9), serviceId: id, slot: 3, specVersion, predecessor };
  yield { kind: 'task_create', task: { ...next, desiredState: 'ready', status: PENDING } };
  for (const httpPorts of [[80, 3000], []])
    yield { kind: 'service_ports', id, specVersion, httpPorts };
}

/** From level 9 on each log revokes a credential, and loses a certificate with its root CA. */
function* credentials(state: ReadonlyState): Generator<CommandBody> {
  for (const issuer of ['old', TRUST.certIssuerPublicKey])
    yield {
      kind: 'credential_create',
      credential: credential(issuer, { kind: 'certificate', issuer }),
    };
  const { version = 0 } = state.row('cluster', ONLY_ROW) ?? {};
  const joinTokens = { worker: 'w3', manager: 'm3' };
  yield { kind: 'ca_rotation_finish', version, ca: {}, trust: TRUST, joinTokens };
  for (const id of ['old', TRUST.certIssuerPublicKey]) yield { kind: 'credential_revoke', id };
}

/** From level 10 on each log stores public keys: with new credentials, and for one that has only a fingerprint. */
function* publicKeys(): Generator<CommandBody> {
  const publicKey = 'ssh-ed25519 AAAA';
  for (const row of [
    credential('keyed', { publicKey }),
    credential('shell', { publicKey, role: 'admin', stacks: [], hasShell: true }),
    credential('keyless'),
  ])
    yield { kind: 'credential_create', credential: row };
  for (const id of ['keyless', 'keyed', 'unknown'])
    yield { kind: 'credential_key', id, publicKey: 'ssh-ed25519 BBBB' };
}

/** From level 10 on each log has services of one file that share a volume, one of which is then removed. */
function* sharedVolume(): Generator<CommandBody> {
  const labels = { 'com.docker.stack.namespace': 'photos', 'shoal.volumes': 'pinned' };
  const mounts = [{ type: 'volume', source: 'media', target: '/media' }] as const;
  for (const n of [20, 21, 22]) {
    const spec = serviceSpec(`photos_${n}`, {
      labels,
      task: { container: { image: 'host', mounts } },
    });
    yield { kind: 'service_create', id: serviceId(n), spec };
    yield { kind: 'service_share', id: serviceId(n), services: ['photos_20', 'photos_21'] };
  }
  yield { kind: 'service_remove', id: serviceId(21) };
}

/** Some logs of level 10 begin at level 8 with a site, which keeps its update order. */
function* olderSite(): Generator<CommandBody> {
  yield { kind: 'cluster_level', level: 8 };
  yield { kind: 'network_create', id: networkId(30), spec: networkSpec('older') };
  const task = { container: { image: 'host' }, networks: [{ target: networkId(30) }] };
  const spec = serviceSpec('older', { labels: { 'shoal.http.host': 'older.test' }, task });
  yield { kind: 'service_create', id: serviceId(30), spec };
}

/** From level 10 on each log has a guest with its own MAC, and a second request for that MAC. */
function* guestMacs(): Generator<CommandBody> {
  yield { kind: 'node_create', node: node(nodeId(60)) };
  yield {
    kind: 'network_create',
    id: networkId(60),
    spec: networkSpec('guests', { attachable: true }),
  };
  const wish = {
    network: 'guests',
    addresses: [],
    name: 'vm',
    aliases: [],
    mac: '52:54:00:00:00:01',
  };
  for (const n of [60, 61])
    yield {
      kind: 'attachment_create',
      id: attachmentId(n),
      nodeId: nodeId(60),
      request: { ...wish, key: `vm${n}` },
    };
}

/** From level 10 on each log opens two alerts, closes one, and changes a setting. */
function* sentAlerts(state: ReadonlyState): Generator<CommandBody> {
  const kind = 'alert_record';
  yield { kind: 'alert_configure', configuration: { settings: ALERT_SETTINGS, era: 0 } };
  const { generation = 0 } = state.row('alert', ONLY_ROW) ?? {};
  const [web, db] = [makeAlert('web'), makeAlert('db')];
  yield { kind, record: { generation, opened: [web, db], closed: [], era: 1 } };
  yield { kind, record: { generation, opened: [], closed: [web.key], errors: { webhook: 'e' } } };
  const settings = { ...ALERT_SETTINGS, name: 'other' };
  yield { kind: 'alert_configure', configuration: { settings, era: 1 } };
}

/** From level 10 on each log has a backup run with a failed item, and a retry that a hold cancels. */
function* backupRuns(state: ReadonlyState): Generator<CommandBody> {
  const kind = 'backup_event';
  const settings = { ...DEFAULT_SETTINGS, access: { repository: '/backups', password: 'p' } };
  yield { kind: 'backup_configure', configuration: { settings, repositoryId: 'last', era: 0 } };
  yield { kind, event: { type: 'start', previousRun: 0, isRetry: false } };
  const { run = 0 } = state.row('backup', ONLY_ROW) ?? {};
  const success = { id: 'b', atMs: 1, method: 'state', bytes: 1 } as const;
  yield { kind, event: { type: 'item', run, item: 'swarm', success } };
  yield { kind, event: { type: 'item', run, item: 'db.1', error: 'failed' } };
  yield { kind, event: { type: 'end', run, items: ['swarm', 'db.1'], isChecked: true } };
  yield { kind, event: { type: 'start', previousRun: run, isRetry: true } };
  yield { kind, event: { type: 'hold', era: 1, ms: 5 } };
}

/** From level 12 on each log has the end of a hold, a member that was saved apart, and a group's switch that one member has yet to apply. */
function* groupSwitch(state: ReadonlyState): Generator<CommandBody> {
  const kind = 'backup_event';
  const readRun = () => state.row('backup', ONLY_ROW)?.run ?? 0;
  const { heldUntilMs = 0 } = state.row('backup', ONLY_ROW) ?? {};
  yield { kind, event: { type: 'hold_end', heldUntilMs } };
  yield { kind, event: { type: 'start', previousRun: readRun(), isRetry: false } };
  const success = { id: 'b', atMs: 1, method: 'files', bytes: 1, isApart: true } as const;
  yield { kind, event: { type: 'item', run: readRun(), item: 'kv.1', success } };
  const members = ['kv.1', 'kv.2'].map((item) => ({
    item,
    nodeId: 'a',
    formerNodeId: 'b',
    sources: ['kv'],
  }));
  const event = { type: 'switch', attempt: 'a' } as const;
  for (const attempt of ['a', 'b'])
    yield { kind, event: { ...event, attempt, change: 'begin', members } };
  for (const change of ['renew', 'commit', 'abort'] as const)
    yield { kind, event: { ...event, change } };
  yield { kind, event: { ...event, change: 'resolved', item: 'kv.1' } };
}

/** From level 11 on each log has a backup with a dump report, a rotation that finds damage, and adopted results. */
function* reportedRuns(state: ReadonlyState): Generator<CommandBody> {
  const kind = 'backup_event';
  const access = { repository: '/backups', password: 'p' };
  const settings = { ...DEFAULT_SETTINGS, access, verify: 'rotate' } as const;
  yield { kind: 'backup_configure', configuration: { settings, repositoryId: 'next', era: 0 } };
  yield { kind, event: { type: 'start', previousRun: 0, isRetry: false } };
  const { run = 0 } = state.row('backup', ONLY_ROW) ?? {};
  const dump = { bytes: 1, copied: ['db/a'], replacedBytes: 9, serverBytes: 5, largest: ['db/b'] };
  const success = { id: 'b', atMs: 1, method: 'dump', bytes: 2, dump } as const;
  yield { kind, event: { type: 'item', run, item: 'db.1', success } };
  yield { kind, event: { type: 'end', run, items: ['db.1'], isChecked: true } };
  const readRun = () => state.row('backup', ONLY_ROW)?.run ?? 0;
  for (let n = 0; n < 24; n++) {
    yield { kind, event: { type: 'start', previousRun: readRun(), isRetry: false } };
    const check = { part: (n % 20) + 1, isDamaged: n === 22 };
    yield {
      kind,
      event: { type: 'end', run: readRun(), items: ['db.1'], isChecked: false, check },
    };
  }
  for (const lastRun of [run, readRun()])
    yield { kind, event: { type: 'adopt', lastRun, results: [{ item: 'db.2', success }] } };
}

/** From level 10 on each log has routes whose gateways change, and a service that they would conflict in. */
function* routedNetworks(state: ReadonlyState): Generator<CommandBody> {
  for (const { id, description } of [...state.rows('node')]) {
    const observation = { description: { ...description, featureLevel: level } };
    yield { kind: 'node_observe', nodeId: id, observation };
  }
  for (const n of [40, 41]) {
    const labels = { 'shoal.routes': `192.168.1.0/24 via site=${n}` };
    yield { kind: 'network_create', id: networkId(n), spec: networkSpec(`site${n}`, { labels }) };
  }
  const gateway = node(nodeId(40));
  const spec = { ...gateway.spec, labels: { site: '40' } };
  const description = { ...gateway.description, featureLevel: level };
  yield { kind: 'node_create', node: { ...gateway, spec, description } };
  yield { kind: 'gateway_attach' };
  const networks = [40, 41].map((n) => ({ target: networkId(n) }));
  const reader = serviceSpec('reader', { task: { container: { image: 'host' }, networks } });
  for (const route of ['0.0.0.0/0 via host from 192.0.2.7', '::/0 via host', '10.0.0.1/8 via a']) {
    yield { kind: 'service_create', id: serviceId(40), spec: reader };
    yield { kind: 'network_routes', id: networkId(41), add: [route], remove: [], replace: true };
  }
  yield { kind: 'network_routes', id: networkId(40), add: [], remove: ['192.168.1.0/24'] };
  yield { kind: 'node_leave', nodeId: gateway.id };
  yield { kind: 'gateway_attach' };
}

/** From level 11 on each log has an overdue version that is continued anyway, relabelled and rolled back. */
function* continuedUpdate(state: ReadonlyState): Generator<CommandBody> {
  const id = serviceId(50);
  const row = () => state.row('service', id) ?? { version: 0, specVersion: 0 };
  const specOf = (image: string, labels = {}) =>
    serviceSpec('continued', { labels, task: { container: { image } } });
  const write = (spec?: ReturnType<typeof specOf>): CommandBody => ({
    kind: 'service_update',
    id,
    version: row().version,
    authFrom: 'spec',
    ...(spec && { spec }),
  });
  const overdue = {
    symptom: 'starting',
    previous: 'none',
    ageMs: 1,
    erringMs: 0,
    lack: '',
    ports: '',
    fix: '',
  } as const;
  yield { kind: 'node_create', node: node(nodeId(50)) };
  yield { kind: 'service_create', id, spec: specOf('first') };
  yield write(specOf('second'));
  const task = {
    id: taskId(50),
    serviceId: id,
    slot: 1,
    nodeId: nodeId(50),
    specVersion: row().specVersion,
  };
  yield {
    kind: 'task_create',
    task: { ...task, desiredState: 'running', status: { ...PENDING, state: 'assigned' } },
  };
  yield {
    kind: 'task_status',
    reports: [{ taskId: task.id, status: { ...PENDING, state: 'starting', overdue } }],
  };
  yield { kind: 'task_ruling', id: task.id, ruling: { decision: 'alone' } };
  yield { kind: 'service_continue', id };
  yield write(specOf('second', { a: 'b' }));
  const updateStatus = {
    state: 'completed',
    message: '',
    verdict: { state: 'completed' },
  } as const;
  yield { kind: 'service_status', id, specVersion: row().specVersion, updateStatus };
  yield write();
  yield write();
}

/** From level 11 on each log has a pinned replica that returns to its addresses on a recreated network. */
function* keptAddresses(state: ReadonlyState): Generator<CommandBody> {
  yield { kind: 'node_create', node: node(nodeId(70)) };
  for (const n of [70, 71]) {
    yield { kind: 'network_create', id: networkId(n + 2), spec: networkSpec(`beside${n}`) };
    yield { kind: 'network_create', id: networkId(n), spec: networkSpec('kept', { ipv6: true }) };
    const task = { container: { image: 'host' }, networks: [{ target: networkId(n) }] };
    const spec = serviceSpec('kept', { labels: { 'shoal.volumes': 'pinned' }, task });
    yield { kind: 'service_create', id: serviceId(n), spec };
    const of = { serviceId: serviceId(n), specVersion: state.version, nodeId: nodeId(70), slot: 1 };
    const status = { ...PENDING, state: 'assigned' } as const;
    for (const id of [taskId(n), taskId(n + 2)]) {
      yield { kind: 'task_create', task: { ...of, id, desiredState: 'running', status } };
      yield { kind: 'task_remove', id };
    }
    yield { kind: 'service_remove', id: serviceId(n) };
    yield { kind: 'network_remove', ref: 'kept' };
  }
}

/** From level 12 on each log has a pinned replica whose successor fails, and whose predecessor resumes and crashes. */
function* revertedSwitchover(state: ReadonlyState): Generator<CommandBody> {
  const [id, on] = [serviceId(80), nodeId(80)];
  const [old, next, kept] = [taskId(80), taskId(81), taskId(82)];
  const row = () => state.row('service', id) ?? { version: 0, specVersion: 0 };
  const specOf = (image: string) =>
    serviceSpec('switched', {
      labels: { 'shoal.volumes': 'pinned' },
      task: { container: { image }, networks: [{ target: networkId(80) }] },
    });
  const create = (task: Pick<NewTask, 'id'> & Partial<NewTask>): CommandBody => ({
    kind: 'task_create',
    task: {
      ...{ serviceId: id, specVersion: row().specVersion, slot: 1, nodeId: on },
      ...{ desiredState: 'running', status: { ...PENDING, state: 'assigned' }, ...task },
    },
  });
  const report = (taskId: TaskId, status: Partial<TaskStatus>): CommandBody => ({
    kind: 'task_status',
    reports: [{ taskId, status: { ...PENDING, ...status } }],
  });
  const switchover = { from: old, nodeId: on, order: 'stop-first', monitorMs: 5000 } as const;
  yield { kind: 'node_create', node: node(on) };
  yield { kind: 'network_create', id: networkId(80), spec: networkSpec('switched') };
  yield { kind: 'service_create', id, spec: specOf('first') };
  yield create({ id: old });
  yield report(old, { state: 'running' });
  const hold = { of: 'drain', cause: 'majority', evidence: 'no other member is up' } as const;
  yield { kind: 'task_hold', id: old, hold };
  yield { kind: 'service_continue', id };
  yield { kind: 'task_hold', id: old, hold };
  yield { kind: 'task_hold', id: old };
  const { version } = row();
  yield { kind: 'service_update', id, version, authFrom: 'spec', spec: specOf('second') };
  yield create({ id: next, switchover: { ...switchover, stage: 'prepare' } });
  yield { kind: 'task_switchover', id: next, switchover: { ...switchover, stage: 'switch' } };
  yield report(old, { state: 'accepted', suspensions: 1 });
  yield report(old, { state: 'running' });
  yield report(next, { state: 'failed', switchover: 'reverted' });
  yield report(old, { state: 'running', suspensions: 1 });
  const skips = { specVersion: row().specVersion, evidence: 'bad' };
  yield { kind: 'task_switchover', id: old, skips };
  yield report(old, { state: 'failed', suspensions: 1 });
  yield create({ id: kept, like: old, skips, hasServed: true });
  yield { kind: 'task_remove', id: old };
}

/** Enforcement starts only with the last node's upgrade. */
function* upgradedNodes(state: ReadonlyState): Generator<CommandBody> {
  for (const { id, description } of [...state.rows('node')]) {
    const observation = {
      state: 'ready',
      description: { ...description, featureLevel: level },
    } as const;
    yield { kind: 'node_observe', nodeId: id, observation };
    yield { kind: 'trust_enforce' };
  }
}

function* commandsOf(
  state: ReadonlyState,
  seed: number,
  drawn: readonly Omit<Command, 'atMs'>[],
): Generator<Command> {
  yield { ...clusterCreate(), atMs: 0 };
  if (level === 10 && seed % 2 === 0) for (const body of olderSite()) yield { ...body, atMs: 0 };
  if (level === 12 && seed % 2 === 0)
    for (const body of untypedFacts(state)) yield { ...body, atMs: 0 };
  if (level > 1) yield { kind: 'cluster_level', level, atMs: 0 };
  if (level > 5) for (const body of runningTasks(state)) yield { ...body, atMs: 0 };
  if (level > 6) for (const body of pinnedReplicas(state)) yield { ...body, atMs: 0 };
  if (level > 6) for (const body of scheduledRuns(state)) yield { ...body, atMs: 0 };
  if (level > 8) for (const body of releases(state)) yield { ...body, atMs: 0, actor: ACTOR };
  for (const [atMs, body] of drawn.entries()) {
    const command = { ...body, atMs, ...(level > 8 && atMs % 3 && { actor: ACTOR }) } as Command;
    if (levelRefusal(state, command) || JSON.stringify(command).includes('cluster_level')) continue;
    if (atMs % 4 === 0) yield command;
    else if (!command.kind.endsWith('_remove'))
      yield fitted(state, demanding(withoutDangling(state, command)));
  }
  if (level > 8) for (const body of movedPort(state)) yield { ...body, atMs: COMMANDS };
  if (level > 9) for (const body of sharedVolume()) yield { ...body, atMs: COMMANDS };
  if (level > 9) for (const body of guestMacs()) yield { ...body, atMs: COMMANDS };
  if (level > 9) for (const body of sentAlerts(state)) yield { ...body, atMs: COMMANDS };
  if (level > 9) for (const body of backupRuns(state)) yield { ...body, atMs: COMMANDS };
  if (level > 10) for (const body of continuedUpdate(state)) yield { ...body, atMs: COMMANDS };
  if (level > 10) for (const body of keptAddresses(state)) yield { ...body, atMs: COMMANDS };
  if (level > 11) for (const body of revertedSwitchover(state)) yield { ...body, atMs: COMMANDS };
  if (level > 10) for (const body of reportedRuns(state)) yield { ...body, atMs: COMMANDS };
  if (level > 11) for (const body of groupSwitch(state)) yield { ...body, atMs: COMMANDS };
  if (level > 11) for (const body of additionsOfLevel12(state)) yield { ...body, atMs: COMMANDS };
  if (level > 9) for (const body of routedNetworks(state)) yield { ...body, atMs: COMMANDS };
  if (level > 9) for (const body of publicKeys()) yield { ...body, atMs: COMMANDS };
  if (level > 8) for (const body of credentials(state)) yield { ...body, atMs: COMMANDS };
  if (level > 10) for (const body of upgradedNodes(state)) yield { ...body, atMs: COMMANDS };
  if (level > 11) for (const body of proxyAttachments(state)) yield { ...body, atMs: COMMANDS };
}

const Machine: typeof StoreMachine =
  level === 1
    ? (await import(join(buildReleased('0.1'), 'dist/machine.js'))).StoreMachine
    : StoreMachine;
const logs = [];
for (const seed of SEEDS.map((one) => level * 100 + one)) {
  const drawn = await fc.sample(anyCommand, { seed, numRuns: COMMANDS });
  logs.push(play(Machine, ({ state }) => commandsOf(state, seed, drawn)));
}
writeLogs(level, logs);
