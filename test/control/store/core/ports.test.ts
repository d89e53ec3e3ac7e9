/** Published ports, and the floating addresses on which they listen. */
import t from 'tap';
import { allocatePorts } from '../../../../src/control/store/core/ports.ts';
import type { PortConfig } from '../../../../src/model/service-model.ts';
import { serviceSpec } from './commands.ts';
import {
  createService,
  INGRESS,
  portOf,
  publishing,
  refusalOf,
  SeededStore,
} from './seeded-store.ts';

function open(): SeededStore {
  const store = new SeededStore();
  store.network('ingress', INGRESS);
  return store;
}

function floating(address: string, port = 443, mode = 'link') {
  const labels = { 'shoal.address': address, 'shoal.address.mode': mode };
  return { labels, ...publishing(portOf(80, port)) };
}

const numbersOf = (ports: readonly PortConfig[]) => ports.map(({ publishedPort }) => publishedPort);

t.test('an update keeps the numbers that may have been assigned automatically', async (t) => {
  const rows: [string, PortConfig[], PortConfig[], number[]][] = [
    ['in their order', [portOf(80), portOf(80)], [portOf(80), portOf(80)], [30_000, 30_001]],
    ['the last of the range', [portOf(80, 32_767)], [portOf(80)], [32_767]],
    ['below the range', [portOf(80, 29_999)], [portOf(80)], [30_000]],
    ['above the range', [portOf(80, 32_768)], [portOf(80)], [30_000]],
    ['from host mode', [portOf(80, 30_005, 'host')], [portOf(80)], [30_000]],
    ['now named for another', [portOf(80)], [portOf(80), portOf(81, 30_000)], [30_001, 30_000]],
    ['freed by the same update', [portOf(80)], [portOf(81)], [30_000]],
  ];
  for (const [title, before, after, numbers] of rows) {
    const store = open();
    store.service('web', publishing(...before));
    store.do(store.updateOf('web', publishing(...after)));
    t.strictSame(numbersOf(store.row('service', 'web').endpoint.ports), numbers, title);
  }
});

t.test('a number that another service has on its own address is not kept', async (t) => {
  const store = open();
  store.service('web', floating('192.0.2.1', 30_005));
  store.service('other', floating('192.0.2.2', 30_005));
  store.do(store.updateOf('web', publishing(portOf(80))));
  t.strictSame(numbersOf(store.row('service', 'web').endpoint.ports), [30_000]);
});

t.test('automatic numbers end at 32767', async (t) => {
  const store = open();
  const { endpoint } = store.service('many');
  const ports = Array.from({ length: 2_767 }, (_, n) => portOf(80, 30_000 + n));
  store.patch('service', 'many', { endpoint: { ...endpoint, ports } });
  const allocate = (...wanted: PortConfig[]) =>
    allocatePorts(store.state, serviceSpec('web', publishing(...wanted)), undefined);
  t.strictSame(numbersOf(allocate(portOf(80))), [32_767]);
  t.equal(
    refusalOf(() => allocate(portOf(80), portOf(81))),
    'SWARM_EXHAUSTED: no tcp port from 30000 to 32767 is free: name one',
  );
});

t.test('a conflict names the same service or node in any order of rows', async (t) => {
  const store = open();
  for (const [n, name] of ['b', 'a', 'c'].entries()) {
    store.service(`ingress-${name}`, floating(`192.0.2.${n + 1}`));
    store.service(`host-${name}`, publishing(portOf(80, 8080, 'host')));
    store.service(`link-${name}`, floating('192.0.2.9', 9000 + n));
    store.node(name, {}, { address: '192.0.2.10' });
  }
  for (const [spec, message] of [
    [publishing(portOf(80, 443)), /in use by service 'ingress-a' /],
    [publishing(portOf(80, 8080)), /in use by service 'host-a' /],
    [
      floating('192.0.2.9', 443, 'routed'),
      /: service link-a has the address 192.0.2.9 in link mode/,
    ],
    [floating('192.0.2.10'), /the address of node a:/],
  ] as const)
    t.match(store.refusal(createService('web', spec)), message);
});

t.test('a floating address needs ports that are all in ingress mode', async (t) => {
  const store = open();
  const { labels } = floating('192.0.2.1');
  for (const more of [{}, publishing(portOf(80), portOf(81, 81, 'host'))])
    t.match(
      store.refusal(createService('web', { labels, ...more })),
      /needs published ports, all in/,
    );
});

t.test('a service keeps a floating address that a node has taken since', async (t) => {
  const store = open();
  store.service('web', floating('192.0.2.1'));
  store.node('a', {}, { address: '192.0.2.1' });
  t.equal(store.refusal(store.updateOf('web', floating('192.0.2.1', 444))), undefined);
});

t.test(
  "an address's mode is bound neither by the service itself nor by a removed one",
  async (t) => {
    const store = open();
    store.service('web', floating('192.0.2.1'));
    store.service('old', floating('192.0.2.1', 444));
    const reroute = store.updateOf('web', floating('192.0.2.1', 443, 'routed'));
    t.match(store.refusal(reroute), /service old has the address/);
    store.removeService('old');
    t.equal(store.refusal(reroute), undefined);
  },
);

t.test('a swarm has at most 256 floating addresses', async (t) => {
  const store = open();
  store.service('plain');
  for (let n = 0; n < 16; n++) {
    const addresses = Array.from({ length: 16 }, (_, host) => `172.16.${n}.${host + 1}`);
    store.service(`s${n}`, floating(addresses.join()));
  }
  t.equal(store.refusal(createService('web', floating('172.16.0.1', 444))), undefined);
  t.match(store.refusal(createService('web', floating('192.0.2.1'))), /^SWARM_EXHAUSTED: .* 256 /);
});
