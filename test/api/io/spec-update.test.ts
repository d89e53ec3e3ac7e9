import { isDeepStrictEqual } from 'node:util';
import t from 'tap';
import type { ApiBackend } from '../../../src/api/index.ts';
import { STATUS_COMMANDS, updateSpec } from '../../../src/api/io/spec-update.ts';
import type { CommandBody, SingleCommand } from '../../../src/control/store/core/command.ts';
import { decide } from '../../../src/control/store/core/decide.ts';
import { describeApplied, History } from '../../../src/control/store/core/history.ts';
import { ONLY_ROW, type ReadonlyState, State } from '../../../src/control/store/core/state.ts';
import { LAST_LEVEL } from '../../../src/migrate/frozen-store.ts';
import { PROTOCOL_VERSION } from '../../../src/model/protocol-version.ts';
import { SwarmError } from '../../../src/model/swarm-error.ts';
import type { NodeObject } from '../../../src/model/swarm-model.ts';
import { readLogs } from '../../compatibility/golden-log.ts';
import { serviceId, serviceSpec } from '../../control/store/core/commands.ts';
import { LocalStore } from '../../control/store/core/local-store.ts';
import { clusterCreate, statusOf } from '../../control/support.ts';
import { serve } from '../harness.ts';

const BODY = {
  Name: 'web',
  TaskTemplate: { ContainerSpec: { Image: 'host' } },
  Mode: { Replicated: { Replicas: 2 } },
};

const LATE = {
  status: 500,
  body: { message: 'rpc error: code = Unknown desc = update out of sequence' },
};

/** A service that was created at version 9 and had changes by `kinds` since, at versions 10, 11, …. */
async function serviceAfter(t: Parameters<typeof serve>[0], ...kinds: string[]) {
  const served = await serve(t);
  await served.call('POST', '/services/create', BODY);
  const { backend } = served;
  const id = backend.serviceObjects[0]?.id ?? '';
  const happen = (kind: string) => {
    const [service] = backend.serviceObjects;
    if (service === undefined) throw new Error('no service');
    const version = service.version + 1;
    backend.serviceObjects = [{ ...service, version }];
    const item = {
      version,
      atMs: 1,
      action: 'update',
      objectKind: 'service',
      name: 'web',
    } as const;
    backend.historyItems = [...backend.historyItems, { ...item, kind, id }];
  };
  const created = { version: 9, atMs: 1, action: 'create', objectKind: 'service', id } as const;
  backend.historyItems = [{ ...created, kind: 'service_create', name: 'web' }];
  for (const kind of kinds) happen(kind);
  const update = (version: number) =>
    served.call('POST', `/services/${id}/update?version=${version}`, BODY);
  return { ...served, happen, update };
}

t.test('accepts a version that only status changes have outdated', async (t) => {
  const { update } = await serviceAfter(t, 'service_status', 'service_status');
  t.match(await update(9), { status: 200 });
});

t.test('refuses a version from before a change of the spec', async (t) => {
  for (const kind of ['service_update', 'service_rollback']) {
    const { update } = await serviceAfter(t, kind, 'service_status');
    t.match(await update(9), LATE, kind);
    t.match(await update(10), { status: 200 }, kind);
  }
});

t.test('refuses versions that do not exist yet or are older than the history', async (t) => {
  const { update, backend } = await serviceAfter(t, 'service_status');
  t.match(await update(99), LATE);
  backend.historyItems = backend.historyItems.slice(1);
  t.match(await update(9), LATE);
});

t.test('repeats an update that a status change overtook', async (t) => {
  const { update, backend, happen } = await serviceAfter(t);
  const updateService = backend.updateService.bind(backend);
  let overtaken = 0;
  backend.updateService = async (...args) => {
    if (overtaken++ < 2) happen('service_status');
    return updateService(...args);
  };
  t.match(await update(9), { status: 200 });
  t.equal(overtaken, 3);
});

t.test('does so for nodes and the cluster', async (t) => {
  const { call, backend } = await serve(t);
  const [node] = backend.nodeObjects;
  const { cluster } = backend.local;
  if (node === undefined || cluster === undefined) throw new Error('no swarm');
  backend.nodeObjects = [{ ...node, version: 20 }];
  backend.local = { ...backend.local, cluster: { ...cluster, version: 21 } };
  const item = { version: 20, atMs: 1, action: 'update', name: '' } as const;
  backend.historyItems = [
    { ...item, version: 1, kind: 'cluster_create', objectKind: 'cluster', id: cluster.id },
    { ...item, kind: 'node_observe', objectKind: 'node', id: node.id },
    { ...item, version: 21, kind: 'ca_rotation_finish', objectKind: 'cluster', id: cluster.id },
  ];
  const spec = { Role: 'manager', Availability: 'drain' };
  t.match(await call('POST', `/nodes/${node.id}/update?version=9`, spec), { status: 200 });
  t.match(await call('POST', '/swarm/update?version=9', { Name: 'default' }), { status: 200 });
});

t.test("agrees with the store's own commands", async (t) => {
  const state = new State();
  const history = new History();
  const apply = (body: CommandBody) => {
    const command = { ...body, atMs: (state.version + 1) * 1000 } as SingleCommand;
    const { changes } = decide(state, command);
    state.commit(changes);
    history.add(describeApplied({ version: state.version, command, changes }));
  };
  apply(clusterCreate());
  const id = serviceId(1);
  const row = () => {
    const service = state.row('service', id);
    if (service === undefined) throw new Error('no service');
    return service;
  };
  const status = (message: string): CommandBody => ({
    kind: 'service_status',
    id,
    specVersion: row().specVersion,
    updateStatus: statusOf('updating', { message }),
  });
  const update = (replicas?: number): CommandBody => ({
    kind: 'service_update',
    id,
    version: row().version,
    authFrom: 'spec',
    ...(replicas !== undefined && {
      spec: serviceSpec('web', { mode: { kind: 'replicated', replicas } }),
    }),
  });
  const rollBack = (): CommandBody => ({
    kind: 'service_rollback',
    id,
    specVersion: row().specVersion,
    updateStatus: statusOf('rollback_started'),
  });
  const steps = [
    () => status('a'),
    () => update(2),
    () => status('b'),
    () => status('c'),
    () => update(),
    () => status('d'),
    () => update(3),
    () => status('e'),
    rollBack,
    () => status('f'),
  ];
  apply({ kind: 'service_create', id, spec: serviceSpec('web') });
  /** Versions that clients may have read since the last change of the spec, and before it. */
  let [current, outdated]: [number[], number[]] = [[row().version], []];
  for (const step of steps) {
    const command = step();
    apply(command);
    if (command.kind !== 'service_status') [current, outdated] = [[], [...outdated, ...current]];
    current.push(row().version);
    const backend = { manager: { history: () => history.entries() }, freshen: async () => ({}) };
    const accepts = (version: number) =>
      updateSpec(backend as unknown as ApiBackend, version, row, async (sent) => {
        if (sent !== row().version)
          throw new SwarmError({ code: 'SWARM_OUT_OF_SEQUENCE' }, 'update out of sequence');
      });
    for (const version of current) await t.resolves(accepts(version), `${command.kind} ${version}`);
    for (const version of outdated)
      await t.rejects(accepts(version), { code: 'SWARM_OUT_OF_SEQUENCE' }, `${version} is old`);
  }
});

/** Replaces the versions of the store and the nodes that recorded a command. */
function withCurrentVersions(
  state: ReadonlyState,
  command: { kind: string; id?: string; nodeId?: string; node?: Pick<NodeObject, 'description'> },
): object {
  const { kind, id = '', nodeId = '', node } = command;
  if (node !== undefined) {
    const description = { ...node.description, featureLevel: PROTOCOL_VERSION };
    return { ...command, node: { ...node, description } };
  }
  const service = state.row('service', id);
  const row =
    kind === 'cluster_update'
      ? state.row('cluster', ONLY_ROW)
      : (service ?? state.row('node', nodeId));
  return { ...command, version: row?.version, specVersion: service?.specVersion };
}

t.test(
  'a command that raises a version is a status command, unless it can change the spec',
  async (t) => {
    const raisesVersion = new Set<string>();
    // An update must not succeed on a service that is being removed.
    const changesSpec = new Set(['service_remove']);
    for (const { steps } of readLogs(LAST_LEVEL)) {
      const store = new LocalStore();
      let kind = '';
      store.machine.watch((changes) => {
        for (const { table, before, after } of changes) {
          if (table !== 'cluster' && table !== 'node' && table !== 'service') continue;
          if (kind === 'transaction' || !before || !after) continue;
          if (before.version !== after.version) raisesVersion.add(kind);
          if (!isDeepStrictEqual(before.spec, after.spec)) changesSpec.add(kind);
        }
      });
      for (const { command } of steps) {
        kind = command.kind;
        store.give(['', withCurrentVersions(store.machine.state, command)]);
        store.machine.applied();
      }
    }
    t.ok(raisesVersion.has('service_status') && changesSpec.has('service_update'));
    for (const kind of raisesVersion)
      t.equal(STATUS_COMMANDS.has(kind), !changesSpec.has(kind), `${kind} in STATUS_COMMANDS`);
  },
);
