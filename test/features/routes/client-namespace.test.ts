import t, { type Test } from 'tap';
import { setClientRoutes } from '../../../src/data-process/routes/io/client-namespace.ts';
import { TrafficWatch } from '../../../src/data-process/routes/io/traffic-watch.ts';
import { netnsIdentity } from '../../../src/dataplane/io/index.ts';
import {
  ask,
  configure,
  makeTask,
  serve,
  cannotMakeTask as skip,
} from '../../support/task-namespace.ts';
import { until } from '../../support/until.ts';

const PORTS = { tcp: [], udp: [80, 7000, 7001] };
const FAMILIES = [
  {
    any: '0.0.0.0',
    own: '10.0.1.5',
    ingress: '10.11.0.5',
    gateway: '10.0.1.77',
    device: '198.51.100.7',
    halves: ['0.0.0.0/1', '128.0.0.0/1'],
  },
  {
    any: '::',
    own: 'fd00:1::5',
    ingress: 'fd00:11::5',
    gateway: 'fd00:1::77',
    device: '2001:db8::7',
    halves: ['::/1', '8000::/1'],
  },
];
const ROUTES = FAMILIES.flatMap(({ halves, gateway, own }) =>
  halves.map((destination) => ({ destination, nextHop: { gateway, linkAddress: own } })),
);

/** The peer on the overlay stands for the gateway and the device. */
async function makeClient(t: Test) {
  const made = await makeTask(t);
  configure(
    made.overlay,
    'address add fd00:1::77/64 dev wire nodad',
    'address add 198.51.100.7 dev lo',
    'address add 2001:db8::7 dev wire nodad',
    'route add 10.0.1.5 dev wire src 198.51.100.7',
    'route add fd00:1::5 dev wire src 2001:db8::7',
  );
  await serve(t, made.overlay);
  return made;
}

for (const isRoutedFirst of [true, false])
  t.test(
    `a collector sees its devices, with the ${isRoutedFirst ? 'route' : 'port'} first`,
    { skip },
    async (t) => {
      const { task, ingress, overlay, publish } = await makeClient(t);
      const steps = [() => setClientRoutes(task.path, ROUTES), () => publish(PORTS)];
      for (const step of isRoutedFirst ? steps : steps.reverse()) await step();
      const checkSeen = (when: string) => {
        for (const { device, ingress: to } of FAMILIES)
          t.strictSame(
            ask(ingress, `udp ${device} ${to} 80`, `udp ${device} ${to} 80 connected`),
            [device, device],
            when,
          );
      };
      checkSeen('with a gateway');
      for (const { any, own, gateway, device } of FAMILIES) {
        t.strictSame(
          ask(overlay, `udp ${gateway} ${own} 80`),
          [gateway],
          'a peer inside the prefix',
        );
        const polls = [any, `${any}#7000`, `${own}#7001`].map((from) => `udp ${from} ${device} 80`);
        t.strictSame(ask(task, ...polls), [own, own, own], 'its own flows take the route');
      }
      await setClientRoutes(
        task.path,
        ROUTES.map((one) => ({ ...one, nextHop: undefined })),
      );
      checkSeen('without a gateway');
      await setClientRoutes(task.path, []);
      t.notMatch(task.ip('route', 'show', 'table', 'all'), '9475');
    },
  );

t.test('only routed packets count as traffic of a metered gateway', { skip }, async (t) => {
  const { task } = await makeClient(t);
  await setClientRoutes(task.path, ROUTES);
  const networks = new Map(
    FAMILIES.map(({ gateway: address }) => {
      const gateways = [
        { node: 'edge', preference: 0, isMetered: true, endpoint: { address, mac: '' } },
      ];
      return [address, { vni: 1, hasClients: true, routes: [{ id: 1, prefix: '', gateways }] }];
    }),
  );
  const links = Array.from(networks.keys(), (networkId) => ({ networkId }));
  const clients = new Map([[netnsIdentity(task.path), { netns: task.path, links }]]);
  const watch = new TrafficWatch();
  const poll = async () => [...(await watch.poll(clients, networks))].join();
  await poll();
  ask(task, 'tcp 0.0.0.0 10.0.1.77 80');
  t.equal(await poll(), '');
  for (const { any, device, gateway } of FAMILIES)
    await until('only its network is in use', { timeoutMs: 30_000, pollMs: 500 }, async () => {
      ask(task, `udp ${any} ${device} 80`);
      return (await poll()) === gateway;
    });
});
