import t from 'tap';
import type { Inventory, Service, Spec } from '../../src/cli/import/inventory.js';
import { planImport, type Step } from '../../src/cli/import/plan.js';
import {
  activated,
  completed,
  constraintsOf,
  moved,
  pendingOf,
} from '../../src/cli/import/staging.js';

const Version = { Index: 1 };
const EMPTY: Inventory = {
  id: '',
  nodes: [],
  networks: [],
  configs: [],
  secrets: [],
  services: [],
  tasks: [],
};
const PORT = { Protocol: 'tcp', TargetPort: 80, PublishedPort: 30_001, PublishMode: 'ingress' };

const plan = (
  source: Partial<Inventory>,
  target: Partial<Inventory> = {},
  exclusive: string[] = [],
) =>
  planImport({
    source: { ...EMPTY, ...source },
    target: { ...EMPTY, ...target },
    secrets: new Map(),
    exclusive,
  });
const specOf = (steps: readonly Step[]) => steps.at(-1)?.request?.body as Spec;
const service = (template: object = {}, spec: object = {}): Service => ({
  ID: 's',
  Version,
  Spec: {
    Name: 'app',
    Mode: { Replicated: { Replicas: 2 } },
    TaskTemplate: { ContainerSpec: { Image: 'app' }, ...template },
    ...spec,
  },
});
const mounting = (mount: object) => service({ ContainerSpec: { Image: 'app', Mounts: [mount] } });
const node = (ID: string, Hostname: string, Labels = {}, State = 'ready') => ({
  ID,
  Version,
  Spec: { Labels, Availability: 'active' },
  Description: { Hostname },
  Status: { State },
});
const network = (Name: string, Subnet: string, Driver = 'overlay') => ({
  Id: `id-${Name}`,
  Name,
  Driver,
  Scope: 'swarm',
  IPAM: { Config: [{ Subnet }] },
});
const task = (NodeID: string, State = 'running', DesiredState = State) => ({
  ID: 't',
  ServiceID: 's',
  NodeID,
  CreatedAt: '',
  DesiredState,
  Spec: {},
  Status: { State, Timestamp: '' },
});

t.test('a service that cannot run twice has no tasks before its cutover', async (t) => {
  const cases = [
    [service(), 2],
    [mounting({ Source: 'data' }), 0],
    [mounting({ Source: '/srv', ReadOnly: true }), 2],
    [mounting({ Type: 'tmpfs' }), 2],
    [mounting({ Source: '/var/run/docker.sock' }), 2],
    [service({}, { Networks: [{ Target: 'id-host' }] }), 0],
    [{ ...service(), Endpoint: { Ports: [{ ...PORT, PublishMode: 'host' }] } }, 0],
  ] as const;
  const networks = [network('host', '', 'host')];
  for (const [one, Replicas] of cases)
    t.strictSame(
      specOf(plan({ services: [one], networks })).Mode,
      { Replicated: { Replicas } },
      JSON.stringify(one),
    );
});

t.test('the cutover restores the whole spec, with assigned ports', async (t) => {
  for (const Mode of [{ Global: {} }, { Replicated: { Replicas: 3 } }])
    for (const exclusive of [[], ['app']]) {
      const one = service(
        { Networks: [], Placement: { Constraints: ['a==b'], MaxReplicas: 1 } },
        { Mode, Labels: { a: 'b' }, Newer: 1 },
      );
      const spec = specOf(
        plan({ services: [{ ...one, Endpoint: { Ports: [PORT] } }] }, {}, exclusive),
      );
      t.strictSame(spec.EndpointSpec, { Ports: [] });
      t.strictSame(completed(activated(spec, pendingOf(spec)!)), {
        ...one.Spec,
        EndpointSpec: { Ports: [PORT] },
      });
    }
});

t.test('a service follows its data, or is marked', async (t) => {
  const source = {
    services: [mounting({ Source: 'data' })],
    nodes: [node('a', 'one'), node('b', 'two'), node('c', 'three')],
  };
  const target = { nodes: [node('x', 'one'), node('y', 'two')] };
  const steps = plan({ ...source, tasks: [task('a', 'shutdown'), task('b')] }, target);
  t.strictSame(constraintsOf(specOf(steps)), ['node.hostname==two']);
  t.equal(steps.at(-1)?.mayLackData, false);
  for (const tasks of [[], [task('c')], [task('a'), task('b')]])
    t.equal(plan({ ...source, tasks }, target).at(-1)?.mayLackData, true);
});

t.test('matches nodes by host name, ignoring their former entries', async (t) => {
  const steps = plan(
    {
      nodes: [node('gone', 'one', { c: '0' }, 'down'), node('a', 'one', { a: '1', b: '1' })],
      services: [service({ Placement: { Constraints: ['node.id != a'] } })],
    },
    { nodes: [node('x', 'one', { b: '2' })] },
  );
  t.equal(steps[0]?.action, 'skip');
  t.strictSame(steps[1]?.request?.body, { Labels: { a: '1', b: '2' }, Availability: 'active' });
  t.strictSame(constraintsOf(specOf(steps)), ['node.id != x']);
});

t.test('keeps subnets that are free, and creates those networks first', async (t) => {
  const networks = [network('wide', '10.0.0.0/16'), network('free', '10.1.0.0/24')];
  const steps = plan(
    { networks },
    { networks: [network('a', 'fd00::/64'), network('b', '10.0.7.0/24')] },
  );
  t.strictSame(
    steps.map(({ request }) => request?.body),
    [
      { ...networks[1], Options: {} },
      { ...networks[0], Options: {}, IPAM: {} },
    ],
  );
});

t.test('skips what cannot run here or would run again', async (t) => {
  const services = [
    service({}, { Mode: { ReplicatedJob: {} } }),
    service({ RestartPolicy: { Condition: 'on-failure' } }),
    service({ Runtime: 'plugin', ContainerSpec: undefined }),
    service({ Networks: [{ Target: 'id-lan' }] }),
  ];
  const steps = plan({
    services,
    networks: [network('lan', '192.0.2.0/24', 'macvlan')],
    secrets: [{ ID: 'k', Version, Spec: { Name: 'unused' } }],
    tasks: [task('a', 'complete', 'shutdown')],
  });
  t.strictSame(
    steps.map(({ action }) => action),
    Array(6).fill('skip'),
  );
});

t.test(
  'a repeated import follows Docker until the cutover, and overwrites nothing else',
  async (t) => {
    const original = service().Spec;
    const deployed = service({ ForceUpdate: 1 }).Spec;
    const imported = specOf(plan({ services: [service()] }, {}, ['app']));
    const holding = (Spec: Spec) => ({ services: [{ ...service(), Spec }] });
    const cases = [
      [original, imported, 'keep'],
      [deployed, imported, 'update'],
      [moved(original, pendingOf(imported)!), imported, 'keep'],
      [deployed, completed(imported), 'keep'],
    ] as const;
    for (const [source, target, action] of cases)
      t.equal(plan(holding(source), holding(target))[0]?.action, action);
    t.equal(pendingOf(specOf(plan(holding(deployed), holding(imported))))?.isExclusive, true);
    const config = (Data: string) => ({
      configs: [{ ID: 'c', Version, Spec: { Name: 'c', Data } }],
    });
    t.equal(plan(config('YQ=='), config('Yg=='))[0]?.action, 'blocked');
  },
);
