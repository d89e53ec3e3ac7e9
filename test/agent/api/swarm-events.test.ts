import t from 'tap';
import { eventOf } from '../../../src/agent/api/swarm-events.ts';
import type { StoreChange } from '../../../src/control/index.ts';
import type { ServiceId } from '../../../src/model/swarm-model.ts';
import { networkObject, nodeObject, serviceObject } from '../../api/fake-backend.ts';
import { type Json, recordedEvents } from '../../api/recorded.ts';

const NOW_MS = 1_800_000_000_000;
const web = serviceObject('s'.repeat(25) as ServiceId, {
  name: 'ev',
  labels: {},
  task: { container: { image: 'lab/box:1' } },
  mode: { kind: 'replicated', replicas: 1 },
});
const updated = (over: object) => ({ ...web, version: 12, updatedAtMs: 77, ...over });
const change = (table: string, before: object | undefined, after: object | undefined) =>
  eventOf({ table, key: 'k', before, after } as unknown as StoreChange, NOW_MS);
const blob = { id: 'k', version: 1, createdAtMs: 5, updatedAtMs: 6, spec: { name: 'evsec' } };

/** Attribute names of events that a real dockerd has sent. */
const recordedKeys = (kind: string, action: string): string[] =>
  recordedEvents
    .filter((one: Json) => one.Type === kind && one.Action === action)
    .map((one: Json) => Object.keys(one.Actor.Attributes).sort().join(' '));

t.test('reports services with the same attributes as dockerd', async (t) => {
  const spec = { ...web.spec, mode: { kind: 'replicated', replicas: 2 } };
  const image = { ...web.spec, task: { container: { image: 'lab/box:2' } } };
  const status = (state: string) => ({ updateStatus: { state, message: '' } });
  const cases = [
    [change('service', undefined, web), { name: 'ev' }],
    [change('service', web, updated({})), { name: 'ev' }],
    [
      change('service', web, updated({ spec })),
      { name: 'ev', 'replicas.old': '1', 'replicas.new': '2' },
    ],
    [
      change('service', web, updated({ spec: image })),
      { name: 'ev', 'image.old': 'lab/box:1', 'image.new': 'lab/box:2' },
    ],
    [
      change('service', web, updated(status('updating'))),
      { name: 'ev', 'updatestate.new': 'updating' },
    ],
    [
      change('service', updated(status('updating')), updated(status('completed'))),
      { name: 'ev', 'updatestate.old': 'updating', 'updatestate.new': 'completed' },
    ],
    [change('service', updated(status('updating')), updated({})), { name: 'ev' }],
  ] as const;
  for (const [event, attributes] of cases) {
    t.strictSame(event?.attributes, attributes);
    const keys = Object.keys(attributes).sort().join(' ');
    t.ok(recordedKeys('service', event?.action ?? '').includes(keys), keys);
  }
  t.equal(change('service', web, updated({}))?.atMs, 77);
});

t.test('reports the removal of a service once, before its tasks have stopped', async (t) => {
  const pending = updated({ pendingDelete: true });
  t.match(change('service', web, pending), { action: 'remove', atMs: NOW_MS });
  t.equal(change('service', pending, updated({ pendingDelete: true, version: 13 })), undefined);
  t.equal(change('service', pending, undefined), undefined);
});

t.test('reports changes of nodes, networks, secrets and configs', async (t) => {
  const node = nodeObject('n', 'mn2');
  t.strictSame(change('node', undefined, node)?.attributes, { name: 'mn2' });
  t.strictSame(
    change('node', node, { ...node, spec: { ...node.spec, availability: 'drain' }, state: 'down' })
      ?.attributes,
    {
      name: 'mn2',
      'availability.old': 'active',
      'availability.new': 'drain',
      'state.old': 'ready',
      'state.new': 'down',
    },
  );
  t.strictSame(change('node', node, { ...node, observedRole: 'manager' })?.attributes, {
    name: 'mn2',
    'role.old': 'worker',
    'role.new': 'manager',
  });
  const moved = { ...node, version: 99, session: { manager: 'm', number: 3 } };
  t.equal(change('node', node, moved), undefined, 'ignores changes of the session');
  for (const kind of ['secret', 'config']) {
    t.match(change(kind, undefined, blob), { kind, action: 'create', atMs: 5 });
    t.match(change(kind, blob, undefined), { action: 'remove', attributes: { name: 'evsec' } });
  }
  const network = networkObject('x', { ...NETWORK, name: 'evnet' }, 4097);
  t.strictSame(change('network', undefined, network)?.attributes, { name: 'evnet' });
  t.ok(recordedKeys('network', 'create').includes('name'));
  t.equal(change('task', undefined, blob), undefined, 'dockerd reports no task events');
});

const NETWORK = {
  name: '',
  labels: {},
  driver: 'overlay',
  driverOptions: {},
  attachable: false,

  internal: false,
  ingress: false,
  ipv6: false,
  ipamDriver: 'default',
  ipamOptions: {},
  ipam: [],
};
