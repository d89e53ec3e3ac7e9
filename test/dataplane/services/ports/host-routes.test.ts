import t from 'tap';
import type { ChosenBackend } from '../../../../src/dataplane/services/model.ts';
import { chooseHostRoute } from '../../../../src/dataplane/services/ports/host-routes.ts';
import { PortTable } from '../../../../src/dataplane/services/ports/port-table.ts';
import {
  derivePublishedPorts,
  type HostModePort,
} from '../../../../src/dataplane/services/ports/published-ports.ts';
import {
  HOST_PORT_ADDRESS_COUNT,
  hostPortAddresses,
  hostPortNumberOf,
} from '../../../../src/model/host-port-subnet.ts';

const LINK = '169.254.88.1';
const OVERLAY = '10.60.0.5';

function portOf(extra: Partial<HostModePort> = {}, labels: Record<string, string> = {}) {
  const task = { taskId: 't', serviceId: 's', serviceName: 'web', state: 'ready' } as const;
  const addresses = { address: '127.0.0.1', netns: '/x', ingress: { address: LINK } };
  const hostPorts = [
    { protocol: 'tcp', publishedPort: 80, targetPort: 80, ...task, ...addresses, ...extra },
  ];
  const services = [{ id: 's', name: 'web', labels, ports: [] }];
  return derivePublishedPorts({ services, endpoints: [], hostPorts }).ports[0]!;
}

t.test('only a program that the link cannot reach is served from inside', async (t) => {
  const cases = [
    [[], 'unknown'],
    [['127.0.0.11'], 'unknown'],
    [['0.0.0.0'], 'ingress'],
    [['::'], 'ingress'],
    [['127.0.0.1', LINK], 'ingress'],
    [['127.0.0.1', '0.0.0.0'], 'ingress'],
    [['127.0.0.1'], 'unknown'],
    [[OVERLAY], 'bound_inside'],
    [[OVERLAY, '::'], 'bound_inside'],
  ] as const;
  for (const [bound, route] of cases)
    t.equal(
      chooseHostRoute(portOf({ address: OVERLAY }), () => bound),
      route,
      `[${bound}]`,
    );
  const snat = portOf({}, { 'shoal.client-address': 'snat' });
  t.equal(
    chooseHostRoute(snat, () => ['::']),
    'ingress',
  );
  for (const port of [portOf({ ingress: undefined }), portOf({ protocol: 'udp' })])
    t.equal(
      chooseHostRoute(port, () => ['::']),
      'no_link',
    );
  t.equal(portOf({}, { 'shoal.client-address': 'proxy-v2' }).clientAddress, 'preserve');
});

t.test('both executors follow a program that binds again', async (t) => {
  let bound: string[] = [];
  let refreshes = 0;
  const table = new PortTable(1, undefined, () => refreshes++);
  table.findListeners = () => bound;
  table.setIngressSubnets(['10.0.0.0/24']);
  const { listener } = table.apply([portOf({ address: OVERLAY })], 0).opened[0]!;
  const choose = () => table.choose(listener, '192.0.2.1', 4000, [], 0) as ChosenBackend;
  const observe = () => {
    const { address, netns, asClient } = choose();
    return [address, netns, asClient, table.offloadView(listener)?.needsProxy];
  };
  const inside = [OVERLAY, '/x', undefined, true];
  const preserving = [LINK, undefined, true, false];
  t.strictSame(observe(), preserving);
  bound = [OVERLAY];
  t.strictSame(observe(), inside);
  t.notOk(table.canPreselect(listener, 0));
  bound = ['0.0.0.0'];
  t.strictSame(observe(), preserving, 'although no flow has failed');
  t.notOk(table.canPreselect(listener, 0));
  bound = [OVERLAY];
  table.offloadView(listener)?.counters.failed(choose().ticket);
  t.strictSame(observe(), inside);
  t.equal(refreshes, 3);
});

/** Yields each combination of the facts that decide a host-mode port's route. */
function* listSituations() {
  const links = [undefined, { address: LINK }, { address: LINK, answersDatagrams: true }];
  for (const address of ['127.0.0.1', OVERLAY, 'fd60::5'])
    for (const protocol of ['tcp', 'udp'])
      for (const ingress of links)
        for (const mode of ['preserve', 'snat', 'proxy-v2'])
          for (const subnets of [undefined, ['10.0.0.0/24']])
            for (const bound of [[], ['127.0.0.1'], ['::1'], [address], ['0.0.0.0'], ['::']])
              yield { address, protocol, ingress, mode, subnets, bound };
}

t.test("in every situation, only clients on the node's loopback appear local", async (t) => {
  const wrong: unknown[] = [];
  for (const situation of listSituations()) {
    const { mode, subnets, bound, ...task } = situation;
    const table = new PortTable(1);
    const routed: string[] = [];
    table.findListeners = () => bound;
    table.routeStandIn = (_, { source, destination }) => routed.push(`${source} ${destination}`);
    table.setIngressSubnets(subnets);
    const port = portOf(task, { 'shoal.client-address': mode });
    const { listener } = table.apply([port], 0).opened[0]!;
    const choose = (client: string) => table.choose(listener, client, 4000, [], 0) as ChosenBackend;
    for (const client of ['192.0.2.1', '::ffff:10.0.0.9', '2001:db8::1', 'fe80::1%eth0', '']) {
      const { address, netns, source = task.address } = choose(client);
      const isForeign =
        netns === undefined
          ? address === LINK
          : source !== task.address && routed.join() === `${source} ${address}`;
      if (!isForeign || address.startsWith('127.')) wrong.push({ client, ...situation });
    }
    for (const client of ['127.0.0.1', '::ffff:127.0.0.1', '::1']) {
      const { address, netns, source } = choose(client);
      if (address !== task.address || netns !== '/x' || source !== undefined)
        wrong.push({ client, ...situation });
    }
    if (table.canPreselect(listener, 0)) wrong.push({ isPreselected: true, ...situation });
  }
  t.strictSame(wrong.slice(0, 3), []);
});

t.test('links are recognized by their addresses', async (t) => {
  const numberOf = (cidr: string) => hostPortNumberOf({ addresses: [cidr] });
  for (const number of [1, 255, 256, HOST_PORT_ADDRESS_COUNT])
    t.equal(numberOf(hostPortAddresses(number).cidr), number);
  for (const cidr of ['169.254.88.1/24', '169.254.92.1/32', '10.0.0.1/32'])
    t.equal(numberOf(cidr), undefined);
});
