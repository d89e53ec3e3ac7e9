import t from 'tap';
import { silentLogger } from '../../../src/base/logger.ts';
import type { FlowOffload, FlowService } from '../../../src/dataplane/services/offload.ts';
import {
  choosePath,
  connectTimeoutMs,
  type KernelObstacle,
} from '../../../src/dataplane/services/policy.ts';
import { NodePorts } from '../../../src/dataplane/services/ports/node-ports.ts';
import { PortTable } from '../../../src/dataplane/services/ports/port-table.ts';
import { derivePublishedPorts } from '../../../src/dataplane/services/ports/published-ports.ts';
import { exactly } from '../../support/exactly.ts';

const OPEN = { key: 'tcp/80', serviceId: 's1', openAt: ['::'], omittedCount: 0 };
const PORT = { protocol: 'tcp', publishedPort: 80, targetPort: 8080 };

function publish(labels: Record<string, string>, obstacle?: KernelObstacle) {
  const given: FlowService[] = [];
  const offload: Partial<FlowOffload> = {
    set: (service) => given.push(service),
    findObstacle: () => obstacle,
    deliverEvents() {},
    retainPorts() {},
  };
  const table = new PortTable(1);
  const ports = new NodePorts(table, {
    log: silentLogger,
    portHolder: () => ({ text: 'nginx', program: 'nginx' }),
  });
  ports.offload = offload as FlowOffload;
  const services = [{ id: 's1', name: 'web', labels, ports: [PORT] }];
  table.setIngressSubnets(['10.0.0.0/24']);
  ports.update(
    table.apply(derivePublishedPorts({ services, endpoints: [], hostPorts: [] }).ports, 0),
  );
  return { ports, given };
}

t.test('the path that is shown is the one that the kernel is given', async (t) => {
  const cases = [
    [{}, undefined],
    [{ 'shoal.balance': 'lc' }, undefined],
    [{ 'shoal.allow-from': '10.0.0.0/8' }, 'shoal.allow-from is set'],
    [{ 'shoal.connections-max': '5' }, 'shoal.connections-max is set'],
    [{ 'shoal.rate': '5/s' }, 'shoal.rate is set'],
    [{ 'shoal.client-address': 'snat' }, 'shoal.client-address is snat'],
  ] as const;
  for (const [labels, reason] of cases) {
    const { ports, given } = publish(labels);
    t.equal(given.length, 0, 'nothing is given before the proxy has the port');
    ports.setState(OPEN);
    const [port] = ports.stats().ports;
    t.strictSame(
      [port?.path, port?.pathReason, given.map(({ addresses }) => addresses.length)],
      reason === undefined ? ['kernel', undefined, [1]] : ['proxy', reason, [0]],
    );
  }
});

t.test('a UDP port with shoal.allow-from needs the proxy only for other limits', async (t) => {
  const pathOf = (more: object) => {
    const labels = { 'shoal.allow-from': '10.0.0.0/8', ...more };
    const ports = [{ ...PORT, protocol: 'udp' as const }];
    const services = [{ id: 's1', name: 'dns', labels, ports }];
    return derivePublishedPorts({ services, endpoints: [], hostPorts: [] }).ports.map((port) =>
      choosePath(port),
    );
  };
  t.strictSame(pathOf({}), [{ path: 'kernel' }]);
  t.strictSame(pathOf({ 'shoal.rate': '5/s' }), [{ path: 'proxy', reason: 'shoal.rate is set' }]);
});

t.test('names what keeps a port off the kernel path on this node', async (t) => {
  const { ports } = publish({}, 'no_nftables');
  const reason = (obstacle?: KernelObstacle) => ports.stats(obstacle).ports[0]?.pathReason;
  t.equal(reason(), 'the port is not open');
  ports.setState(OPEN);
  t.equal(reason(), 'this node has no nftables');
  t.match(reason('ingress_driver'), /--ingress-driver/);
});

t.test('a port has a problem until the proxy reports it open for its own service', async (t) => {
  const { ports } = publish({});
  const messages = () => ports.problems().map(({ message }) => message);
  const taken = { ...OPEN, openAt: [], failure: { address: '::', errno: 'EADDRINUSE' } };
  ports.setState(taken);
  ports.setState({ ...OPEN, serviceId: 'earlier' });
  t.match(messages(), exactly([/in use on this node by nginx/]));
  ports.setState(OPEN);
  t.strictSame(messages(), []);
});

t.test('connect timeouts double, and the last backend gets the longest', async (t) => {
  t.strictSame(
    [0, 1, 2, 3, 15].map((tried) => connectTimeoutMs(tried, 20)),
    [500, 1000, 2000, 3500, 3500],
  );
  t.equal(connectTimeoutMs(1, 2), 3500);
});
