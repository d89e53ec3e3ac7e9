import t from 'tap';
import {
  derivePublishedPorts,
  type HostModePort,
  type IngressEndpoint,
  type IngressService,
} from '../../../../src/dataplane/services/ports/published-ports.ts';
import { exactly } from '../../../support/exactly.ts';
import { fc } from '../../../support/properties.ts';

const web: IngressService = {
  id: 's1',
  name: 'web',
  labels: {},
  ports: [{ protocol: 'tcp', publishedPort: 80, targetPort: 8080 }],
};
const task = (taskId: string, extra: Partial<IngressEndpoint> = {}): IngressEndpoint => ({
  serviceId: 's1',
  taskId,
  slot: 1,
  addresses: ['fd00::5', '10.0.0.5'],
  state: 'ready',
  isLocal: false,
  ...extra,
});
const hostPort = (taskId: string, publishedPort: number): HostModePort => ({
  protocol: 'tcp',
  publishedPort,
  targetPort: 80,
  taskId,
  serviceId: 's9',
  serviceName: 'agent',
  state: 'ready',
  address: '127.0.0.1',
  netns: '/run/netns/x',
});

t.test('derives the backends of a port, including draining tasks', async (t) => {
  const { ports, problems } = derivePublishedPorts({
    services: [web],
    endpoints: [
      task('b', { state: 'draining' }),
      task('a', { isLocal: true, slot: 2, addresses: ['10.0.0.6'] }),
      task('c', { addresses: ['fd00::7'], answersDatagrams: true, answersDatagrams6: true }),
      task('other', { serviceId: 's2' }),
      task('nowhere', { addresses: [] }),
    ],
    hostPorts: [],
  });
  t.strictSame(problems, []);
  t.equal(ports.length, 1);
  t.match(ports[0], { key: 'tcp/80', port: 80, targetPort: 8080, mode: 'ingress' });
  t.strictSame(ports[0]?.backends, [
    { key: 'a', state: 'ready', weight: 1, isLocal: true, address: '10.0.0.6' },
    {
      key: 'b',
      state: 'draining',
      weight: 1,
      isLocal: false,
      address: '10.0.0.5',
      address6: 'fd00::5',
    },
    {
      key: 'c',
      state: 'ready',
      weight: 1,
      isLocal: false,
      address: 'fd00::7',
      answersDatagrams: true,
      answersDatagrams6: true,
    },
  ]);
});

t.test('assigns weights by slot', async (t) => {
  const labels = { 'shoal.balance': 'wrr', 'shoal.balance.weights': '2=7' };
  const { ports } = derivePublishedPorts({
    services: [{ ...web, labels }],
    endpoints: [task('a'), task('b', { slot: 2 })],
    hostPorts: [],
  });
  t.equal(ports[0]?.balance.method, 'wrr');
  t.strictSame(
    ports[0]?.backends.map(({ weight }) => weight),
    [1, 7],
  );
});

t.test('derives ports in host mode, and reports conflicts', async (t) => {
  const { ports, problems } = derivePublishedPorts({
    services: [web, { ...web, id: 's2', name: 'late' }, { ...web, id: 's3', ports: [] }],
    endpoints: [],
    hostPorts: [hostPort('t1', 9000), hostPort('t2', 80), hostPort('t3', 9000)],
  });
  t.strictSame(
    ports.map(({ key, mode, serviceName }) => [key, mode, serviceName]),
    [
      ['tcp/80', 'ingress', 'web'],
      ['tcp/9000', 'host', 'agent'],
    ],
  );
  t.match(ports[1]?.backends, exactly([{ key: 't1', netns: '/run/netns/x', isLocal: true }]));
  t.strictSame(problems, [
    'port tcp/80 of service late not opened: already published by service web',
    'port tcp/80 of service agent not opened: already published by service web',
    'port tcp/9000 of service agent not opened: already published by service agent',
  ]);
});

t.test('reports SCTP ports and invalid labels', async (t) => {
  const ports = [{ protocol: 'sctp', publishedPort: 1, targetPort: 1 }];
  const { problems } = derivePublishedPorts({
    services: [{ ...web, ports, labels: { 'shoal.balance': 'x' } }],
    endpoints: [],
    hostPorts: [],
  });
  t.equal(problems.length, 2);
});

t.test('reports proxy-v1 for UDP ports', async (t) => {
  const service = {
    id: 's1',
    name: 'web',
    labels: { 'shoal.client-address': 'proxy-v1' },
    ports: [{ protocol: 'udp', publishedPort: 53, targetPort: 53 }],
  };
  const { ports, problems } = derivePublishedPorts({
    services: [service],
    endpoints: [],
    hostPorts: [],
  });
  t.match(ports, exactly([{ clientAddress: 'proxy-v1' }]));
  t.match(problems, exactly([/proxy-v1 does not support UDP: use proxy-v2$/]));
});

t.test('does not depend on the order of its inputs', async () => {
  const service = fc.record({
    id: fc.constantFrom('s1', 's2', 's3'),
    ports: fc.array(
      fc.record({
        protocol: fc.constantFrom('tcp', 'udp'),
        publishedPort: fc.integer({ min: 80, max: 83 }),
        targetPort: fc.constant(80),
      }),
      { maxLength: 3 },
    ),
  });
  await fc.assert(
    fc.property(
      fc.uniqueArray(service, { selector: ({ id }) => id, maxLength: 3 }),
      fc.uniqueArray(fc.constantFrom('a', 'b', 'c', 'd')),
      (services, tasks) => {
        const full = services.map((s) => ({ ...s, name: s.id, labels: {} }));
        const endpoints = tasks.map((id) => task(id));
        const one = derivePublishedPorts({ services: full, endpoints, hostPorts: [] });
        const other = derivePublishedPorts({
          services: [...full].reverse(),
          endpoints: [...endpoints].reverse(),
          hostPorts: [],
        });
        return JSON.stringify(one) === JSON.stringify(other);
      },
    ),
  );
});
