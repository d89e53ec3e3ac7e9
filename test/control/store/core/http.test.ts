import t from 'tap';
import { silentLogger } from '../../../../src/base/logger.ts';
import type { ManagerGroup } from '../../../../src/control/manager/manager-group.ts';
import type { CommandBody } from '../../../../src/control/store/core/command.ts';
import { attachProxies } from '../../../../src/control/store/core/decide-http.ts';
import { clusterOf } from '../../../../src/control/store/core/decision.ts';
import { findManagedProxy, planProxy } from '../../../../src/features/https/core/managed-proxy.ts';
import { ProxyReconciler } from '../../../../src/features/https/manager/proxy-reconciler.ts';
import { taskIdOfRouteKey } from '../../../../src/model/https/http-routes.ts';
import type { ServiceSpec, TaskState } from '../../../../src/model/service-model.ts';
import type { SecretId } from '../../../../src/model/swarm-model.ts';
import { Bench, networkId, node, nodeId, relabel, statusOf } from '../../support.ts';
import { serviceId, serviceSpec, taskId } from './commands.ts';

const PROXY = 9;

function openBench(): Bench {
  const bench = new Bench();
  for (const n of [1, 2]) bench.do({ kind: 'node_create', node: node(nodeId(n)) });
  bench.do({ kind: 'ingress_create', id: networkId('i') });
  for (const n of [1, 2]) bench.network(n);
  return bench;
}

const on = (...networks: number[]): Partial<ServiceSpec> => ({
  task: { container: { image: 'host' }, networks: networks.map((n) => ({ target: networkId(n) })) },
});

/** The keys of `http` lack the prefix `shoal.http.`. */
function create(n: number, http: Record<string, string>, more = on(1)) {
  const labels = Object.entries(http).map(([key, value]) => [`shoal.http.${key}`, value]);
  const spec = serviceSpec(`s${n}`, {
    ...more,
    labels: { ...Object.fromEntries(labels), ...more.labels },
  });
  return { kind: 'service_create', id: serviceId(n), spec } satisfies CommandBody;
}

/** Without a spec the command is a rollback. */
function update(bench: Bench, n: number, spec?: ServiceSpec): CommandBody {
  const { version = 0 } = bench.state.row('service', serviceId(n)) ?? {};
  return {
    kind: 'service_update',
    id: serviceId(n),
    version,
    authFrom: 'spec',
    ...(spec && { spec }),
  };
}

function setImage(bench: Bench, image: string): void {
  const { version, spec } = clusterOf(bench.state);
  const labels = { 'shoal.http.image': image };
  bench.do({ kind: 'cluster_update', version, spec: { ...spec, labels }, joinTokens: {} });
}

const status = (state: TaskState) => ({ state, atMs: 1, message: state });

function startProxy(bench: Bench, n: number): void {
  const { specVersion = 0 } = bench.state.row('service', serviceId(PROXY)) ?? {};
  const task = { id: taskId(n), serviceId: serviceId(PROXY), slot: 0, nodeId: nodeId(n) };
  bench.do({
    kind: 'task_create',
    task: { ...task, specVersion, desiredState: 'running', status: status('assigned') },
  });
}

const attached = ({ state }: Bench) =>
  [...state.rows('attachment')]
    .filter(({ key }) => taskIdOfRouteKey(key))
    .map(
      (one) =>
        `${one.nodeId === nodeId(1) ? 1 : 2} ${state.row('network', one.networkId)?.spec.name}`,
    )
    .sort();

t.test('a name with a path belongs to one service, in any spelling', async (t) => {
  const bench = openBench();
  bench.do(create(1, { host: 'a.example,bücher.example' }));
  bench.do(create(2, { host: 'a.example', path: '/api' }));
  for (const http of [{ host: 'x.example, A.example.' }, { host: 'xn--bcher-kva.example' }])
    t.match(bench.refusal(create(3, http))?.message, /\/ is already routed to service s1: /);
  t.match(bench.refusal(create(3, { host: 'a.example', path: '/API/' }))?.message, 'service s2');
  bench.do(update(bench, 1, create(1, { host: 'b.example' }).spec));
  bench.do(create(3, { host: 'a.example' }));
  t.match(bench.refusal(update(bench, 1))?.message, 'service s3', 'a rollback is checked too');
  bench.do({ kind: 'service_remove', id: serviceId(3) });
  t.equal(bench.refusal(update(bench, 1)), undefined, 'a removed service frees its names at once');
});

t.test('what cannot work is refused', async (t) => {
  const bench = openBench();
  const host = 'a.example';
  for (const [command, reason] of [
    [create(1, { host }, on()), 'needs an overlay network'],
    [create(1, { host }, { ...on(1), endpoint: { mode: 'dnsrr' } }), 'needs a virtual IP'],
    [create(1, { host }, { ...on(1), mode: { kind: 'global-job' } }), 'this is a job'],
    [create(1, { host, proxy: 'true' }), 'the proxy to itself'],
    [create(1, { proxy: 'true' }, on()), 'publish its ports 80 and 443'],
    [create(1, { host: '*.a.example' }), 'cannot order a certificate'],
    [create(1, { host, certificate: 'a.pem' }), 'secret a.pem, which does not exist'],
  ] as const)
    t.match(bench.refusal(command)?.message, reason);
  bench.do(create(1, {}));
  t.match(
    bench.refusal(update(bench, 1, create(1, { proxy: 'true' }).spec))?.message,
    'cannot be changed',
  );
  const names = (n: number) => Array.from({ length: 256 }, (_, i) => `${n}-${i}.example`).join();
  for (let n = 10; n < 18; n++) bench.do(create(n, { host: names(n) }));
  t.match(bench.refusal(create(2, { host }))?.message, 'at most 2048 routes');
});

t.test('a name that redirects is claimed like any other, and has a served target', async (t) => {
  const bench = openBench();
  bench.do(create(1, { host: 'a.example', redirect: 'www.a.example' }));
  const host = 'b.example';
  for (const [http, reason] of [
    [{ host: 'www.a.example' }, 'already routed to service s1'],
    [{ host, redirect: 'a.example' }, 'already routed to service s1'],
    [{ host, redirect: host }, 'also serves'],
    [{ host, redirect: 'c.example=d.example,d.example=c.example' }, 'no target for c.example'],
    [{ host: '*.b.example', redirect: host, certificate: 'none' }, 'no target'],
    [{ host, redirect: '*.b.example' }, 'cannot order a certificate'],
    [{ host, 'port-by-name': 'c.example=81' }, 'does not serve'],
    [{ host, auth: 'users' }, 'secret users, which does not exist'],
  ] as const)
    t.match(bench.refusal(create(2, http))?.message, reason);
});

t.test("a conflict over the proxy's ports is refused in either order", async (t) => {
  for (const [publishedPort, publishMode] of [
    [80, 'ingress'],
    [443, 'host'],
  ] as const) {
    const port = { protocol: 'tcp', targetPort: 8080, publishedPort, publishMode } as const;
    const published = { ...on(1), endpoint: { mode: 'vip', ports: [port] } } as const;
    const [named, holder] = [create(1, { host: 'a.example' }), create(2, {}, published)];
    const reason = `service s2 publishes port ${publishedPort}, which the HTTP proxy needs`;
    t.match(openBench().refusal(create(2, { host: 'a.example' }, published))?.message, reason);
    for (const [first, second] of [
      [named, holder],
      [holder, named],
    ] as const) {
      const bench = openBench();
      bench.do(first);
      t.match(bench.refusal(second)?.message, reason);
      if (first === named) setImage(bench, 'none');
      else bench.do(create(PROXY, { proxy: 'true' }));
      t.equal(bench.refusal(second), undefined, 'the ports are free if Shoal creates no proxy');
    }
  }
});

t.test('an automatic rollback opens nothing', async (t) => {
  const [auth, office] = [{ 'shoal.http.auth': 'users' }, { 'shoal.allow-from': '10.0.0.0/8' }];
  const cdn = { 'shoal.http.trusted-proxies': '192.0.2.0/24' };
  for (const [previous, failed, expected] of [
    [{ a: '1' }, { a: '2', ...auth, ...office, ...cdn }, { a: '1', ...auth, ...office, ...cdn }],
    [{ ...auth, ...office, ...cdn }, {}, { ...auth, ...office, ...cdn }],
    [{ ...auth, ...office }, cdn, { ...auth, ...office }],
    [{ ...auth, ...cdn }, office, { ...auth, ...office }],
    [{ ...auth, 'shoal.allow-from': '0.0.0.0/0' }, office, { ...auth, ...office }],
  ] as const) {
    const bench = openBench();
    const id = 'users'.padEnd(25, '0') as SecretId;
    bench.do({ kind: 'secret_create', id, spec: { name: 'users', labels: {} }, data: 'AAAA' });
    const createWith = (labels: Record<string, string>) =>
      create(1, { host: 'a.example' }, { ...on(1), labels });
    bench.do(createWith(previous));
    bench.do(update(bench, 1, createWith(failed).spec));
    const row = () => bench.state.row('service', serviceId(1));
    bench.do({
      kind: 'service_rollback',
      id: serviceId(1),
      specVersion: row()?.specVersion ?? 0,
      updateStatus: statusOf('rollback_started', { startedAtMs: 1 }),
    });
    t.strictSame(row()?.spec.labels, createWith(expected).spec.labels);
    t.match(bench.refusal({ kind: 'secret_remove', id })?.message, 'service: s1');
  }
});

t.test('a stored duplicate of a name stays, and can be scaled', async (t) => {
  const bench = openBench();
  for (const n of [1, 2]) bench.do(create(n, { host: `${n}.example` }));
  for (const n of [1, 2])
    relabel(bench.state, 'service', serviceId(n), create(n, { host: 'a.example' }).spec.labels);
  const { spec } = create(2, { host: 'a.example' });
  const scaled = { ...spec, mode: { kind: 'replicated', replicas: 7 } } as const;
  t.equal(bench.refusal(update(bench, 2, scaled)), undefined);
});

t.test("a certificate's secret is found in the stack first, and cannot be removed", async (t) => {
  const bench = openBench();
  const id = (name: string) => name.replace('_', '').padEnd(25, '0') as SecretId;
  for (const name of ['pem', 'shop_pem'])
    bench.do({ kind: 'secret_create', id: id(name), spec: { name, labels: {} }, data: 'AAAA' });
  const labels = { 'com.docker.stack.namespace': 'shop' };
  bench.do(create(1, { host: '*.a.example', certificate: 'pem' }, { ...on(1), labels }));
  t.match(bench.refusal({ kind: 'secret_remove', id: id('shop_pem') })?.message, 'service: s1');
  t.equal(bench.refusal({ kind: 'secret_remove', id: id('pem') }), undefined);
});

t.test('the leader creates a proxy for the first route, and follows the swarm label', async (t) => {
  const bench = openBench();
  const plan = () => planProxy(bench.state, serviceId(PROXY));
  const settle = () => {
    bench.do(plan().command ?? { kind: 'state_check' });
    t.equal(plan().command, undefined, 'one command is enough');
    return findManagedProxy(bench.state)?.spec;
  };
  t.strictSame(plan(), {}, 'a swarm without routes has none');
  bench.do(create(1, {}));
  const port = {
    protocol: 'tcp',
    targetPort: 80,
    publishedPort: 80,
    publishMode: 'ingress',
  } as const;
  bench.do(create(2, {}, { endpoint: { mode: 'vip', ports: [port] } }));
  relabel(bench.state, 'service', serviceId(1), create(1, { host: 'a.example' }).spec.labels);
  t.match(plan(), { command: undefined, obstacle: "port '80' is already in use by service 's2'" });
  bench.do({ kind: 'service_remove', id: serviceId(2) });
  const made = settle() as ServiceSpec;
  t.match(made, {
    name: 'shoal-http',
    mode: { kind: /^global$/ },
    task: { container: { image: 'host' } },
  });
  const container = { ...made.task.container, image: 'mine' };
  const placement = { constraints: ['node.role==worker'] };
  bench.do(update(bench, PROXY, { ...made, task: { container, placement } }));
  t.equal(settle()?.task.container.image, 'mine', "the user's changes stay");
  setImage(bench, 'caddy:2.10');
  t.match(settle()?.task, { container: { image: 'caddy:2.10' }, placement });
  setImage(bench, 'none');
  t.equal(settle(), undefined);
  t.match(plan().obstacle, 'shoal.http.image=none');
  bench.do(create(3, { proxy: 'true' }));
  setImage(bench, 'host');
  t.strictSame(plan(), {}, "the user's own proxy is enough");
});

t.test('proxies follow the networks of the routes, and hold none of them', async (t) => {
  const bench = openBench();
  const settle = () => {
    bench.do({ kind: 'proxy_attach' });
    t.strictSame(attachProxies(bench.state, { atMs: 0 }).changes, []);
    return attached(bench);
  };
  bench.network(4);
  bench.network(3, { ipam: [{ subnet: '172.30.0.0/30' }] });
  bench.do(create(PROXY, { proxy: 'true' }, { ...on(4), mode: { kind: 'global' } }));
  for (const n of [1, 2]) startProxy(bench, n);
  const before = bench.state.row('task', taskId(1));
  bench.do(create(1, { host: 'a.example' }, on(1, 2)));
  t.strictSame(settle(), ['1 net1', '2 net1']);
  bench.do(create(3, { host: 'c.example' }, on(3)));
  bench.do(create(2, { host: 'b.example' }, on(2)));
  t.strictSame(settle(), ['1 net1', '1 net2', '2 net1', '2 net2'], 'a full network is left out');
  t.equal(bench.state.row('task', taskId(1)), before, 'the task is unchanged');
  bench.do({ kind: 'service_remove', id: serviceId(1) });
  t.equal(bench.refusal({ kind: 'network_remove', ref: 'net1' }), undefined);
  bench.do({ kind: 'task_desired', id: taskId(2), desiredState: 'shutdown' });
  t.strictSame(settle(), ['1 net2', '2 net2'], 'a task that drains stays attached');
  bench.do({ kind: 'task_status', reports: [{ taskId: taskId(2), status: status('shutdown') }] });
  t.strictSame(settle(), ['1 net2']);
  bench.do({ kind: 'service_remove', id: serviceId(2) });
  t.strictSame(settle(), []);
});

t.test('the leader of a swarm without routes reads no table for the proxy', async (t) => {
  const bench = openBench();
  const { state } = bench;
  const propose = async (body: CommandBody) => bench.do(body);
  const group = { replica: { state }, log: silentLogger, propose, options: {} };
  const reconciler = new ProxyReconciler(group as unknown as ManagerGroup, () => {});
  const commit = state.commit.bind(state);
  state.commit = (changes) => {
    reconciler.note(changes);
    return commit(changes);
  };
  await reconciler.settle();
  bench.do(create(1, {}));
  const reads = t.capture(state, 'rows', state.rows);
  await reconciler.settle();
  t.strictSame(reads.args(), []);
  bench.do(create(2, { host: 'a.example' }));
  await reconciler.settle();
  t.ok(findManagedProxy(state), 'the first route ends the rest');
});

t.test("the leader pins the proxy's image once, and does not wait for the registry", async (t) => {
  const bench = openBench();
  const answers: ((image: string) => void)[] = [];
  const options = { pinImage: () => new Promise((resolve) => answers.push(resolve)) };
  const propose = async (body: CommandBody) => bench.do(body);
  const group = { replica: { state: bench.state }, log: silentLogger, propose, options };
  const wake = t.captureFn(() => {});
  const reconciler = new ProxyReconciler(group as unknown as ManagerGroup, wake);
  const settle = async () => {
    await reconciler.settle();
    await reconciler.settle();
    return findManagedProxy(bench.state)?.spec.task.container.image;
  };
  bench.do(create(1, { host: 'a.example' }));
  for (const image of ['caddy:1', 'caddy:2']) {
    setImage(bench, image);
    t.equal(await settle(), undefined);
  }
  const digest = `sha256:${'a'.repeat(64)}`;
  answers[0]?.(`caddy:1@${digest}`);
  t.equal(await settle(), undefined, 'the answer is for an earlier setting');
  answers[1]?.(`caddy:2@${digest}`);
  t.equal(await settle(), `caddy:2@${digest}`);
  setImage(bench, 'local:1');
  t.equal(await settle(), `caddy:2@${digest}`);
  answers[2]?.('local:1');
  t.equal(await settle(), 'local:1');
  t.strictSame([answers.length, wake.calls.length], [3, 3]);
});
