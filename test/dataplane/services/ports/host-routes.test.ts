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
    [['127.0.0.1'], 'bound_inside'],
    [['127.0.0.1', '::'], 'bound_inside'],
  ] as const;
  for (const [bound, route] of cases)
    t.equal(
      chooseHostRoute(portOf(), () => bound),
      route,
      `[${bound}]`,
    );
  const snat = portOf({}, { 'shoal.client-address': 'snat' });
  for (const port of [snat, portOf({ ingress: undefined }), portOf({ protocol: 'udp' })])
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
  const { listener } = table.apply([portOf()], 0).opened[0]!;
  const choose = () => table.choose(listener, '192.0.2.1', 4000, [], 0) as ChosenBackend;
  const observe = () => {
    const { address, netns, asClient } = choose();
    return [address, netns, asClient, table.offloadView(listener)?.needsProxy];
  };
  const inside = ['127.0.0.1', '/x', undefined, true];
  const preserving = [LINK, undefined, true, false];
  t.strictSame(observe(), preserving);
  bound = ['127.0.0.1'];
  t.strictSame(observe(), inside);
  t.notOk(table.canPreselect(listener, 0));
  bound = ['0.0.0.0'];
  t.strictSame(observe(), preserving, 'although no flow has failed');
  t.notOk(table.canPreselect(listener, 0));
  for (const local of ['127.0.0.1', '::ffff:127.0.0.1', '::1'])
    t.has(table.choose(listener, local, 4000, [], 0), { address: '127.0.0.1', netns: '/x' });
  bound = ['127.0.0.1'];
  table.offloadView(listener)?.counters.failed(choose().ticket);
  t.strictSame(observe(), inside);
  t.equal(refreshes, 3);
});

t.test('links are recognized by their addresses', async (t) => {
  const numberOf = (cidr: string) => hostPortNumberOf({ addresses: [cidr] });
  for (const number of [1, 255, 256, HOST_PORT_ADDRESS_COUNT])
    t.equal(numberOf(hostPortAddresses(number).cidr), number);
  for (const cidr of ['169.254.88.1/24', '169.254.92.1/32', '10.0.0.1/32'])
    t.equal(numberOf(cidr), undefined);
});
