import t from 'tap';
import { addressShortage } from '../../../../src/control/store/core/capacity.ts';
import type { CommandBody } from '../../../../src/control/store/core/command.ts';
import { change, existing } from '../../../../src/control/store/core/decision.ts';
import type { PortConfig, ServiceSpec } from '../../../../src/model/service-model.ts';
import type { NetworkId } from '../../../../src/model/swarm-model.ts';
import { Bench, networkId, node, nodeId } from '../../support.ts';
import { serviceId, serviceSpec, taskId } from './commands.ts';

function openBench(): Bench {
  const bench = new Bench();
  bench.do({ kind: 'ingress_create', id: networkId('i') });
  return bench;
}

const create = (n: number, more: Partial<ServiceSpec>): CommandBody => ({
  kind: 'service_create',
  id: serviceId(n),
  spec: serviceSpec(`s${n}`, more),
});
const update = (bench: Bench, n: number, more?: Partial<ServiceSpec>): CommandBody => ({
  kind: 'service_update',
  id: serviceId(n),
  version: bench.state.row('service', serviceId(n))?.version ?? 0,
  authFrom: 'spec',
  ...(more && { spec: serviceSpec(`s${n}`, more) }),
});
const replicas = (count: number) => ({ mode: { kind: 'replicated', replicas: count } as const });
const ports = (first: number, count: number, more: Partial<PortConfig> = {}) => ({
  endpoint: {
    mode: 'vip' as const,
    ports: Array.from({ length: count }, (_, i) => ({
      protocol: 'tcp' as const,
      targetPort: 80,
      publishedPort: first + i,
      publishMode: 'ingress' as const,
      ...more,
    })),
  },
});
const on = (target: string) => ({
  task: { container: { image: 'host' }, networks: [{ target: target as NetworkId }] },
});
const running = (bench: Bench, n: number, slot: number): CommandBody => ({
  kind: 'task_create',
  task: {
    id: taskId(n * 1000 + slot),
    serviceId: serviceId(n),
    slot,
    nodeId: nodeId(1),
    specVersion: bench.state.row('service', serviceId(n))?.specVersion ?? 0,
    desiredState: 'running',
    status: { state: 'running', atMs: 1, message: '' },
  },
});

const job = { mode: { kind: 'replicated-job', maxConcurrent: 1, totalCompletions: 600 } } as const;
const large = { labels: { text: 'x'.repeat(200_000) } };
const HOST = { publishMode: 'host' } as const;

/** An existing service, the largest second one that fits beside it, one that does not, and the refusal. */
const LIMITS: readonly (readonly [...Partial<ServiceSpec>[], RegExp])[] = [
  [replicas(1), replicas(65_535), replicas(65_536), /at most 65536 replicas.* at most 65535,/],
  [replicas(65_000), replicas(536), replicas(537), /other services have 65000/],
  [job, replicas(64_936), replicas(64_937), /other services have 600/],
  [{}, { ...large, ...replicas(600) }, { ...large, ...replicas(700) }, /700 replicas .* 128 MiB/],
  [ports(1, 2_500), ports(3_000, 1_596), ports(3_000, 1_597), /at most 4096 .* make it 4097/],
  [ports(1, 2_500), ports(3_000, 1_596, HOST), ports(3_000, 1_597, HOST), /make it 4097/],
  [{}, ports(1, 1), ports(1, 1, { protocol: 'sctp' }), /SCTP ports cannot be published/],
  [
    {},
    { ...on('host'), ...ports(1, 1, { protocol: 'sctp', ...HOST }) },
    ports(1, 1, { protocol: 'sctp', ...HOST }),
    /SCTP/,
  ],
];

t.test('refuses what the swarm cannot run, at a creation and at an update', async (t) => {
  for (const limit of LIMITS) {
    const [first = {}, fitting = {}, excessive = {}] = limit as unknown as Partial<ServiceSpec>[];
    const message = limit.at(-1);
    const bench = openBench();
    bench.do(create(1, first));
    t.match(bench.refusal(create(2, excessive)), { message });
    t.equal(bench.refusal(create(2, fitting)), undefined);
    t.match(bench.refusal(update(bench, 2, excessive)), { message });
  }
});

t.test(
  'a stored service beyond a limit can be updated and shrunk, but not rolled back',
  async (t) => {
    for (const limit of LIMITS) {
      const [first = {}, fitting = {}, excessive = {}] = limit as unknown as Partial<ServiceSpec>[];
      const bench = openBench();
      bench.do(create(1, first));
      bench.do(create(2, fitting));
      const row = existing(bench.state, 'service', serviceId(2));
      const spec = serviceSpec('s2', excessive);
      bench.state.commit([change(bench.state, 'service', row.id, { ...row, spec })]);
      t.equal(bench.refusal(update(bench, 2, excessive)), undefined);
      t.equal(bench.refusal(update(bench, 2, fitting)), undefined);
      t.match(bench.refusal(update(bench, 2)), { message: limit.at(-1) });
    }
  },
);

t.test('a removed service frees its share at once', async (t) => {
  const bench = openBench();
  bench.do(create(1, replicas(65_536)));
  bench.do({ kind: 'service_remove', id: serviceId(1) });
  t.equal(bench.refusal(create(2, replicas(65_536))), undefined);
});

t.test('ingress ports do not displace the host-mode ports of running tasks', async (t) => {
  const bench = openBench();
  bench.do({ kind: 'node_create', node: node(nodeId(1)) });
  for (const n of [1, 2]) {
    bench.do(create(n, ports(n * 10_000, 2_000, HOST)));
    bench.do(running(bench, n, 1));
  }
  t.match(bench.refusal(create(3, ports(1, 97))), { message: /make it 4097/ });
  t.equal(bench.refusal(create(3, ports(1, 96))), undefined);
});

t.test('warns when a network has too few addresses for the replicas', async (t) => {
  const bench = openBench();
  bench.do({ kind: 'node_create', node: node(nodeId(1)) });
  const id = bench.network(1, { ipam: [{ subnet: '10.9.0.0/28' }] });
  const warningFor = (count: number) => {
    bench.do(update(bench, 1, { ...on(id), ...replicas(count) }));
    const [service, network] = [
      bench.state.row('service', serviceId(1)),
      bench.state.row('network', id),
    ];
    return service && network && addressShortage(bench.state, service, network);
  };
  bench.do(create(1, on(id)));
  for (let slot = 1; slot <= 12; slot++) bench.do(running(bench, 1, slot));
  t.equal(bench.state.addressesOn(id as NetworkId).size, 13, 'all but the gateway');
  t.equal(warningFor(12), undefined);
  t.match(warningFor(13), /network net1 has addresses for about 12 of the 13 replicas/);
});
