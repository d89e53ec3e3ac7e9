import t from 'tap';
import { DEFAULT_BALANCE } from '../../../../src/dataplane/services/balance/config.ts';
import type { PublishedPort } from '../../../../src/dataplane/services/model.ts';
import { PortTable } from '../../../../src/dataplane/services/ports/port-table.ts';
import { OPEN_ACCESS, readAccess } from '../../../../src/model/access-labels.ts';
import { EXPECTED_MS, packPort } from '../../../../src/model/outcomes.ts';
import { exactly } from '../../../support/exactly.ts';

function port(extra: Partial<PublishedPort> = {}, tasks: readonly string[] = ['a', 'b']) {
  return {
    key: 'tcp/80',
    protocol: 'tcp' as const,
    port: 80,
    targetPort: 8080,
    mode: 'ingress' as const,
    serviceId: 's1',
    serviceName: 'web',
    balance: DEFAULT_BALANCE,
    clientAddress: 'snat' as const,
    access: OPEN_ACCESS,
    bind: undefined,
    refusedCount: 0,
    backends: tasks.map((key, i) => ({
      key,
      state: 'ready' as const,
      weight: 1,
      isLocal: false,
      address: `10.0.0.${i + 1}`,
    })),
    ...extra,
  };
}

/** Calls `choose` for a flow that is not denied. */
function chosen(core: PortTable, ...flow: Parameters<PortTable['choose']>) {
  const upstream = core.choose(...flow);
  return upstream === 'refused' ? undefined : upstream;
}

t.test('keeps listener and round-robin position across updates', async (t) => {
  const core = new PortTable(1);
  const first = core.apply([port()], 0);
  t.strictSame(first.closed, []);
  const listener = first.opened[0]?.listener ?? 0;
  const one = chosen(core, listener, '::ffff:192.0.2.1', 4000, [], 0);
  t.match(one, { port: 8080 });
  t.match(core.apply([port()], 1), {
    closed: exactly([]),
    opened: exactly([]),
    kept: exactly([{ listener }]),
  });
  const two = chosen(core, listener, '192.0.2.1', 4001, [], 1);
  t.strictSame(new Set([one?.address, two?.address]), new Set(['10.0.0.1', '10.0.0.2']));
});

t.test('opens a new listener when a port changes its service', async (t) => {
  const core = new PortTable(1);
  const listener = core.apply([port()], 0).opened[0]?.listener ?? 0;
  core.accepted(listener, 0);
  const flow = chosen(core, listener, '192.0.2.1', 1, [], 0);
  const swapped = core.apply([port({ serviceId: 's2' }, ['c'])], 1);
  t.strictSame(swapped.closed, [listener]);
  t.not(swapped.opened[0]?.listener, listener);
  t.ok(core.keepsBackend(listener, flow?.ticket ?? -1, true), 'its flows continue');
  core.ended(listener, 'closed', 1, 1, 0);
  t.notOk(core.keepsBackend(listener, flow?.ticket ?? -1, true), 'removed with its last flow');
});

t.test('keeps flows while their task drains, until it is removed', async (t) => {
  const core = new PortTable(1);
  const listener = core.apply([port({}, ['a'])], 0).opened[0]?.listener ?? 0;
  core.accepted(listener, 0);
  const flow = chosen(core, listener, '192.0.2.1', 1, [], 0)?.ticket ?? -1;
  const [backend] = port({}, ['a']).backends;
  core.apply([port({ backends: backend ? [{ ...backend, state: 'draining' }] : [] })], 1);
  t.ok(core.keepsBackend(listener, flow, true));
  t.equal(chosen(core, listener, '192.0.2.1', 2, [], 1), undefined, 'no new flows');
  core.apply([port({ backends: [] })], 2);
  t.notOk(core.keepsBackend(listener, flow, true));
});

t.test('counts by port and task', async (t) => {
  const failed: string[] = [];
  const core = new PortTable(1, (taskId) => failed.push(taskId));
  const listener = core.apply([port()], 0).opened[0]?.listener ?? 0;
  core.accepted(listener, 0);
  const flow = chosen(core, listener, '2001:db8::1', 1, [], 0)?.ticket ?? -1;
  core.failed(listener, flow, 0);
  t.equal(failed.length, 1, 'the failure is passed on');
  core.released(listener, flow);
  const again = chosen(core, listener, '2001:db8::1', 1, [flow], 0)?.ticket ?? -1;
  core.connected(listener, again, 4, 0);
  core.responded(listener, again, 0);
  core.released(listener, again);
  core.accepted(listener, 0);
  core.ended(listener, 'closed', 10, 20, 0);
  t.match(
    core.stats(),
    exactly([
      {
        key: 'tcp/80',
        accepted: 2,
        active: 1,
        bytesUp: 10,
        bytesDown: 20,
        connects: 1,
        connectMsTotal: 4,
        connectFailures: 1,
        ends: { closed: 1, no_backend: 0 },
        backends: { known: 2, ready: 2, ejected: 0 },
      },
    ]),
  );
  const tasks = core.stats()[0]?.tasks ?? [];
  t.strictSame(
    tasks.map(({ connects, connectFailures }) => connects * 10 + connectFailures).sort(),
    [1, 10],
    'one failed, the other connected',
  );
  core.apply([port({}, ['b', 'c'])], 1);
  t.strictSame(
    core.stats()[0]?.tasks.map(({ taskId }) => taskId),
    ['b', 'c'],
    'a removed task is dropped',
  );
});

t.test('shortens connect timeouts while other tasks remain', async (t) => {
  const core = new PortTable(1);
  const tasks = Array.from({ length: 20 }, (_, i) => `t${i}`);
  const listener = core.apply([port({}, tasks)], 0).opened[0]?.listener ?? 0;
  const tried: number[] = [];
  const waits: number[] = [];
  for (;;) {
    const where = chosen(core, listener, '192.0.2.1', 4000, tried, 0);
    if (where === undefined) break;
    tried.push(where.ticket);
    waits.push(where.connectMs);
  }
  t.equal(new Set(tried).size, 16, '16 different tasks');
  t.strictSame(waits.slice(0, 5), [500, 1000, 2000, 3500, 3500]);

  const only = new PortTable(1);
  const one = only.apply([port({}, ['a'])], 0).opened[0]?.listener ?? 0;
  t.equal(chosen(only, one, '192.0.2.1', 1, [], 0)?.connectMs, 3500, 'the only task');
});

t.test('counts connecting flows to a task, including those of closed ports', async (t) => {
  const core = new PortTable(1);
  const ports = [port({}, ['a']), port({ key: 'udp/80', protocol: 'udp' }, ['a'])];
  const [tcp, udp] = core.apply(ports, 0).opened.map(({ listener }) => listener);
  for (const listener of [tcp ?? 0, udp ?? 0]) {
    core.accepted(listener, 0);
    chosen(core, listener, '192.0.2.1', 1, [], 0);
  }
  t.equal(core.flowsTo('a'), 1, 'UDP flows do not count');
  core.apply([], 1);
  t.equal(core.flowsTo('a'), 1);
  core.ended(tcp ?? 0, 'closed', 1, 1, 0);
  t.equal(core.flowsTo('a'), 0);
});

t.test('preserves a client’s address if responses are routed back', async (t) => {
  const core = new PortTable(1);
  const [backend] = port({}, ['a']).backends;
  const v6 = backend === undefined ? [] : [{ ...backend, address: 'fd00::5' }];
  const answering = backend === undefined ? [] : [{ ...backend, answersDatagrams: true }];
  const preserve = { clientAddress: 'preserve' } as const;
  const listeners = core
    .apply(
      [
        port({ clientAddress: 'preserve' }, ['a']),
        port({ clientAddress: 'preserve', key: 'tcp/81', backends: v6 }),
        port({ clientAddress: 'preserve', key: 'udp/80', protocol: 'udp' }, ['a']),
        port({ clientAddress: 'snat', key: 'tcp/82' }, ['a']),
        port({ ...preserve, key: 'udp/81', protocol: 'udp', backends: answering }),
      ],
      0,
    )
    .opened.map(({ listener }) => listener);
  const keeps = (which: number, client: string) =>
    chosen(core, listeners[which] ?? 0, client, 4000, [], 0)?.asClient ?? false;
  t.notOk(keeps(0, '192.0.2.1'), 'without ingress subnets');
  core.setIngressSubnets(['10.0.0.0/24', 'fd00::/64', 'nonsense']);
  const cases: readonly [which: number, client: string, want: boolean, why: string][] = [
    [0, '198.51.101.1', true, 'IPv4'],
    [0, '::ffff:192.168.7.9', true, 'IPv4-mapped'],
    [0, '100.64.1.1', true, 'behind a carrier’s NAT'],
    [0, '2600::1', false, 'the task has no IPv6 address'],
    [1, '2600::1', true, 'IPv6'],
    [1, '198.51.101.1', false, 'the task has no IPv4 address'],
    [0, '127.0.0.1', false, 'loopback'],
    [0, '169.254.3.3', false, 'link-local'],
    [1, 'fe80::1%eth0', false, 'link-local with a zone'],
    [0, '10.0.0.77', false, 'an address of the ingress network'],
    [0, '', true, 'preselected: the driver checks the address'],
    [0, 'nonsense', false, 'none'],
    [2, '198.51.101.1', false, 'UDP, to a task whose responses may take another route'],
    [4, '198.51.101.1', true, 'datagrams'],
    [4, '127.0.0.1', false, 'loopback, UDP'],
    [3, '198.51.101.1', false, 'disabled by the service'],
  ];
  for (const [which, client, want, why] of cases) t.equal(keeps(which, client), want, why);
  core.setIngressSubnets(undefined);
  t.notOk(keeps(0, '198.51.101.1'));
});

t.test('connects IPv6 clients to the IPv6 address of a dual-stack task', async (t) => {
  const core = new PortTable(1);
  const [backend] = port({}, ['a']).backends;
  const both = (answers: object) =>
    backend === undefined ? [] : [{ ...backend, address6: 'fd00::5', ...answers }];
  const udp = { clientAddress: 'preserve', protocol: 'udp' } as const;
  const listeners = core
    .apply(
      [
        port({ clientAddress: 'preserve', backends: both({}) }),
        port({ ...udp, key: 'udp/80', backends: both({ answersDatagrams: true }) }),
        port({
          ...udp,
          key: 'udp/81',
          backends: both({ answersDatagrams: true, answersDatagrams6: true }),
        }),
        port({ ...udp, key: 'udp/82', backends: both({ answersDatagrams6: true }) }),
      ],
      0,
    )
    .opened.map(({ listener }) => listener);
  const targetOf = (which: number, client: string) => {
    const upstream = chosen(core, listeners[which] ?? 0, client, 4000, [], 0);
    return upstream?.asClient === true ? (upstream.address6 ?? 'IPv4 only') : 'none';
  };
  const [four, six] = ['198.51.101.1', '2600::1'];
  core.setIngressSubnets(['10.0.0.0/24', 'fd00::/64']);
  const cases: readonly [which: number, client: string, want: string, why: string][] = [
    [0, six, 'fd00::5', 'TCP'],
    [0, four, 'fd00::5', 'the driver selects by address family'],
    [0, '', 'fd00::5', 'preselected'],
    [0, 'fd00::77', 'none', 'an address of the ingress network'],
    [0, '::1', 'none', 'loopback'],
    [0, 'fe80::1%eth0', 'none', 'link-local'],
    [1, six, 'none', 'UDP, to a task whose responses may take another route'],
    [1, four, 'IPv4 only', 'UDP, to a task whose IPv4 responses are routed back'],
    [2, six, 'fd00::5', 'datagrams'],
    [2, four, 'fd00::5', 'datagrams'],
    [3, six, 'none', 'UDP over IPv6 only is not supported'],
  ];
  for (const [which, client, want, why] of cases) t.equal(targetOf(which, client), want, why);
  core.setIngressSubnets(['10.0.0.0/24']);
  t.equal(targetOf(0, six), 'none', 'this node has no IPv6 address there');
  t.equal(targetOf(0, ''), 'IPv4 only');
});

t.test('applies access labels, and counts denied flows', async (t) => {
  const core = new PortTable(1);
  const limited = (labels: Readonly<Record<string, string>>) =>
    core.apply([port({ access: readAccess(labels).access })], 0).opened[0]?.listener;
  const listener = limited({}) ?? 0;
  t.ok(core.canPreselect(listener, 0));
  const come = (client: string, nowMs: number) => core.choose(listener, client, 4000, [], nowMs);

  limited({ 'shoal.allow-from': '192.0.2.0/25, 2600::/16' });
  t.notOk(core.canPreselect(listener, 0), 'no preselection');
  for (const [client, isIn] of [
    ['192.0.2.127', true],
    ['::ffff:192.0.2.1', true],
    ['192.0.2.128', false],
    ['2600:1::1', true],
    ['2601::1', false],
    ['fe80::1%eth0', false],
    ['nonsense', false],
  ] as const)
    t.equal(come(client, 0) !== 'refused', isIn, client);

  limited({ 'shoal.connections-max': '5' });
  const held = [come('192.0.2.1', 0), come('192.0.2.2', 0), come('192.0.2.3', 0)].map((flow) =>
    typeof flow === 'object' ? flow.ticket : -1,
  );
  t.equal(held[2], -1, 'earlier flows count too');
  core.released(listener, held[0] ?? -1);
  const again = come('192.0.2.1', 0);
  t.not(again, 'refused');
  const ticket = typeof again === 'object' ? again.ticket : -1;
  core.released(listener, ticket);
  come('192.0.2.1', 0);
  t.not(
    core.choose(listener, '192.0.2.1', 1, [ticket], 0),
    'refused',
    'an admitted flow may try further tasks',
  );

  limited({ 'shoal.rate': '2/s' });
  const takes = [0, 0, 0, 499, 500, 500].map((nowMs) => come('192.0.2.9', nowMs) !== 'refused');
  t.strictSame(takes, [true, true, false, false, true, false]);
  t.not(come('192.0.2.10', 500), 'refused', 'another client');
  const refused = { allow_from: 4, connections_max: 1, rate: 3 };
  t.strictSame(core.stats()[0]?.refusals, refused);
  limited({});
  t.ok(core.canPreselect(listener, 0));
  t.not(come('192.0.2.9', 500), 'refused');
});

t.test('a firewall fails clients only within an hour after it has admitted one', async (t) => {
  const core = new PortTable(1);
  core.setIngressSubnets(['10.0.0.0/24']);
  const listener = core.apply([port()], 0).opened[0]?.listener ?? 0;
  const clients = [80, 80, 81].map((number) => ({ port: packPort('tcp', number), ageMs: 0 }));
  t.strictSame(core.countBlocked(clients, 1000), [], 'a port that was always closed');
  core.offloadView(listener)?.counters.opened?.(1000);
  t.match(core.countBlocked(clients, 9000), {
    length: 1,
    0: { subject: 's1', slices: exactly([{ counts: { blocked: 2 } }]) },
  });
  t.strictSame(core.countBlocked(clients, 1000 + EXPECTED_MS), [], 'one that stays closed');
});
