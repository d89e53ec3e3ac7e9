import t from 'tap';
import { listWarnings } from '../../../src/features/volumes/core/warnings.ts';
import type { FileServices } from '../../../src/model/pins.ts';
import {
  type Mount,
  NAMESPACE_LABEL,
  type ServiceSpec,
  type TaskSpec,
} from '../../../src/model/service-model.ts';
import { serviceSpec } from '../../control/store/core/commands.ts';
import { makeClaim, makePin } from './builders.ts';

const PINNED = { 'shoal.volumes': 'pinned' };
const DATA = { type: 'volume', source: 'data', target: '/d' } as const;
const createSpec = (name: string, labels: object, mount: object | null = {}, more = {}) =>
  serviceSpec(name, {
    labels: labels as never,
    task: { container: { image: 'host', mounts: mount ? [{ ...DATA, ...mount }] : [] } },
    ...more,
  });

/** The swarm has the service db, which has run on its volume. */
function warn(spec: ServiceSpec, pin = {}, isAllowed = true, file?: FileServices): string {
  const claims = [{ name: 'data', generation: 0, target: '/d' }];
  const pins = [{ slot: 1, nodeId: 'a', hostname: 'node2', data: ['data'], claims, ...pin }];
  const store = {
    services: () => [{ spec: createSpec('db', PINNED) }],
    pins: () => [{ service: 'db', pins }],
    pinsOf: (name: string) => (name === 'db' ? { pins } : undefined),
    cluster: () => ({}),
    nodes: () => [],
    tasksOfService: () => [],
    isAllowed: () => isAllowed,
  };
  return listWarnings(spec, store as never, file).join('\n');
}

t.test('a change of the mount that has the data', async (t) => {
  t.equal(warn(createSpec('db', PINNED)), '');
  t.match(
    warn(createSpec('db', PINNED, { target: '/e' })),
    /data had its data at \/d, and is now at \/e/,
  );
  t.equal(
    warn(createSpec('db', PINNED, { source: 'data2' })),
    'service db: volume data had its data at /d, and is no longer mounted (volume data2 replaces it): the old data stays in data on node2; mount that volume again to go back',
  );
  for (const labels of [PINNED, {}])
    t.match(warn(createSpec('db', labels, null)), /no longer mounted/);
  t.equal(warn(createSpec('db', { 'shoal.volumes': 'free' }, null)), '');
});

t.test('a service that would wait for a pinned replica', async (t) => {
  const renamed = createSpec('pg', PINNED);
  t.match(warn(renamed), /^service pg: service db writes to data too.*shared-with=db /);
  t.match(warn(createSpec('pg', {})), /service db writes to data too/);
  t.match(
    warn(renamed, {}, true, { names: [], isPartial: true }),
    /share it if both are in this file/,
  );
  const job = { mode: { kind: 'replicated-job', totalCompletions: 1, maxConcurrent: 1 } };
  for (const [what, text] of Object.entries({
    'another volume': warn(createSpec('pg', PINNED, { source: 'other' })),
    'the same file': warn(renamed, {}, true, { names: ['db'], isPartial: false }),
    'a reader': warn(createSpec('pg', PINNED, { readOnly: true })),
    'the label': warn(createSpec('pg', { ...PINNED, 'shoal.volumes.shared-with': 'db' })),
    'a pinned job': warn(createSpec('pg', PINNED, {}, job)),
    'no replica': warn(createSpec('pg', PINNED, {}, { mode: { kind: 'replicated', replicas: 0 } })),
    'recorded sharing': warn(renamed, { sharedWith: ['pg'] }),
    'a task without claims': warn(renamed, { claims: undefined }),
    'a constraint that excludes the node': warn(renamed, {}, false),
  }))
    t.equal(text, '', what);
});

t.test('a job that cannot follow the pin', async (t) => {
  const job = (kind: string, labels = {}, readOnly = true) =>
    createSpec('job', labels, { readOnly }, { mode: { kind } });
  t.equal(warn(job('replicated-job')), '');
  t.equal(warn(job('replicated-job', {}, false), { sharedWith: ['job'] }), '');
  t.match(warn(job('replicated-job'), {}, false), /data is on node2, which the job's constraints/);
  t.match(warn(job('global-job')), /also runs on nodes without it/);
  t.equal(warn(job('global-job', { 'shoal.volumes': 'free' })), '');
  const claims = [{ name: 'data', runtime: 'engine' }];
  t.match(warn(job('replicated-job'), { claims }), /separate volumes/);
});

t.test('services of one file that are pinned to different nodes', async (t) => {
  const warnOn = (node: string) => {
    const pinsOf = (name: string) => {
      const [nodeId, volume] = name === 'db' ? ['a', 'data'] : [node, 'spool'];
      return { pins: [{ slot: 1, nodeId, hostname: nodeId, data: [volume] }] };
    };
    const store = { pinsOf, services: () => [], cluster: () => ({}) };
    return listWarnings(createSpec('worker', PINNED), store as never, {
      names: ['db'],
      isPartial: false,
    });
  };
  t.strictSame(warnOn('a'), []);
  t.strictSame(warnOn('b'), [
    'service worker: it is pinned to b and db to a, so each has its own volume data: services share a volume only on one node',
  ]);
});

interface Swarm {
  readonly services?: readonly ServiceSpec[];
  readonly pins?: readonly ReturnType<typeof makePin>[];
  readonly file?: FileServices;
}

/** Of all constraints, only `node.id==ID` is understood. */
function warnIn(spec: ServiceSpec, swarm: Swarm = {}): string[] {
  const { services = [], pins = [], file } = swarm;
  const rows = [...new Set(pins.map(({ service }) => service))].map((service) => ({
    service,
    pins: pins.filter((pin) => pin.service === service),
  }));
  const store = {
    services: () => services.map((one) => ({ spec: one })),
    pins: () => rows,
    pinsOf: (name: string) => rows.find(({ service }) => service === name),
    cluster: () => ({}),
    nodes: () => [],
    tasksOfService: () => [],
    isAllowed: (id: string, { placement }: TaskSpec) =>
      (placement?.constraints ?? []).every((one) => one === `node.id==${id}`),
  };
  return listWarnings(spec, store as never, file);
}

const volume = (source: string, target = '/d'): Mount => ({ type: 'volume', source, target });
const mounting = (name: string, mounts: Mount[], labels: ServiceSpec['labels'] = PINNED) =>
  serviceSpec(name, { labels, task: { container: { image: 'pg', mounts } } });
const writer = (name: string, labels?: ServiceSpec['labels']) =>
  mounting(name, [volume('data')], labels);
const onlyOn = (id: string, spec: ServiceSpec): ServiceSpec => ({
  ...spec,
  task: { ...spec.task, placement: { constraints: [`node.id==${id}`] } },
});
const asJob = (spec: ServiceSpec): ServiceSpec => ({
  ...spec,
  mode: { kind: 'replicated-job', totalCompletions: 1, maxConcurrent: 1 },
});
const pinOf = (service: string, node: string, name = 'data', slot = 1) =>
  makePin([makeClaim(name)], node, { service, slot });

t.test('ordinary mounts give no warning, with or without the label', async (t) => {
  const mounts: Mount[] = [volume('data'), volume('logs', '/l'), { type: 'tmpfs', target: '/tmp' }];
  for (const labels of [{}, PINNED]) t.strictSame(warnIn(mounting('db', mounts, labels)), []);
});

t.test('a job is not warned if nobody holds its volume, or it can reach a holder', async (t) => {
  const job = onlyOn('b', asJob(writer('job', {})));
  t.strictSame(warnIn(job, { pins: [pinOf('db', 'a', 'other')] }), []);
  t.strictSame(warnIn(job, { pins: [pinOf('db', 'a'), pinOf('db', 'b', 'data', 2)] }), []);
});

t.test('at most 16 volumes are named for one reason', async (t) => {
  const names = Array.from({ length: 17 }, (_, i) => `v${i}`);
  const pins = [makePin(names.map((name) => makeClaim(name, { target: `/${name}` })))];
  const mounts = names.map((name) => volume(name, `/${name}`));
  t.equal(warnIn(onlyOn('b', asJob(mounting('job', mounts, {}))), { pins }).length, 16);
  t.equal(warnIn(mounting('db', []), { pins }).length, 16);
});

t.test('a changed mount is named only by the deployment that changes it', async (t) => {
  const moved = mounting('db', [volume('data', '/e')]);
  const after = (...mounts: Mount[]) => {
    const other = mounting('other', [volume('other', '/o')]);
    return warnIn(moved, { pins: [makePin()], services: [other, mounting('db', mounts)] });
  };
  const warning =
    'service db: volume data had its data at /d, and is now at /e: correct the mount unless that is intended';
  t.strictSame(after(volume('data'), volume('logs', '/l')), [warning]);
  t.strictSame(after(volume('data', '/e')), [], 'it was moved before');
  t.strictSame(after(volume('next')), [], 'it was replaced before');
  t.strictSame(warnIn(moved, { pins: [makePin()] }), [warning], 'the service was removed');
  const neverRan = makePin([{ name: 'data', generation: 0 }]);
  t.strictSame(warnIn(moved, { pins: [neverRan] }), [], 'no task has run on the volume');
});

t.test('only a gained volume of a service on other nodes is a separate one', async (t) => {
  const file = { names: ['db', 'unpinned'], isPartial: false };
  const count = (own: string, ...others: ReturnType<typeof pinOf>[]) => {
    const spec = mounting('w', [volume('data', '/new'), volume(own)]);
    return warnIn(spec, { file, pins: [pinOf('w', 'a', own), ...others] }).length;
  };
  t.equal(count('spool', pinOf('db', 'b')), 1);
  t.equal(count('spool', pinOf('db', 'b', 'spool')), 0, 'it has had that volume before');
  t.equal(count('spool', pinOf('db', 'b', 'other')), 0, 'no common volume');
  t.equal(count('spool', pinOf('db', 'b'), pinOf('db', 'a', 'data', 2)), 0, 'one common node');
});

const WAITS =
  'service pg: service db writes to data too, so on one node the later task waits: remove or stop that service, or set the label shoal.volumes.shared-with=db if both may write';

t.test('two writers conflict only if they can be on the same node', async (t) => {
  const [pg, db] = [writer('pg'), writer('db')];
  const [pgOnA, dbOnA] = [pinOf('pg', 'a'), pinOf('db', 'a')];
  for (const [what, spec, other, pins, expected] of [
    ['pinned to one node', pg, db, [pgOnA, dbOnA], [WAITS]],
    ['pinned to different nodes', pg, db, [pgOnA, pinOf('db', 'b')], []],
    ["constrained to the other's pin", onlyOn('a', pg), db, [dbOnA], [WAITS]],
    ["constrained away from the other's pin", onlyOn('b', pg), db, [dbOnA], []],
    ['the other is constrained to this pin', pg, onlyOn('a', db), [pgOnA], [WAITS]],
    ['the other is constrained away from this pin', pg, onlyOn('b', db), [pgOnA], []],
  ] as const)
    t.strictSame(warnIn(spec, { services: [serviceSpec('web'), other], pins }), expected, what);
});

t.test('the services of one file may share a volume', async (t) => {
  const file = { names: ['db'], isPartial: false };
  const swarm = { services: [writer('db')], pins: [makePin()], file };
  t.strictSame(warnIn(writer('pg'), swarm), []);
  t.strictSame(warnIn(writer('pg'), { ...swarm, file: { ...file, names: [] } }), [WAITS]);
});

t.test('only a writer of the same stack may follow in a partly written file', async (t) => {
  const inStack = (name: string) => ({ ...PINNED, [NAMESPACE_LABEL]: name });
  const beside = (stack: string) =>
    warnIn(writer('pg', inStack('shop')), {
      services: [mounting('logs', [volume('logs')]), writer('db', inStack(stack))],
      pins: [makePin()],
      file: { names: [], isPartial: true },
    });
  t.strictSame(beside('shop'), [
    'service pg: service db writes to data too: they share it if both are in this file; otherwise the later task waits until you remove or stop that service',
  ]);
  t.strictSame(beside('blog'), [WAITS]);
});
