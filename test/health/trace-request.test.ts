import t from 'tap';
import { sendTraceRequest } from '../../src/health/diagnose/node/trace-request.ts';

const ON_NETWORKS = { api: ['back', 'admin'], cli: ['front'], worker: ['back'] };
/** No task runs on this node. */
const swarm = {
  assignments: {
    cluster: {},
    nodes: [],
    networks: ['front', 'back', 'admin'].map((id) => ({ id, spec: { name: id }, subnets: [] })),
    services: Object.entries(ON_NETWORKS).map(([name, targets]) => ({
      id: name,
      name,
      labels: {},
      ports: [],
      virtualIps: [],
      networks: targets.map((target) => ({ target })),
    })),
  },
  attachments: { list: () => [] },
};

t.test('another node is advised only for a client on a network of the service', async (t) => {
  for (const [request, message] of [
    [{ as: 'cli' }, /^cli and api share no network/],
    [{ as: 'worker', network: 'admin' }, /^service worker is not on network admin/],
    [{ as: 'worker' }, /choose its node with --from; .shoal service ps worker. shows it$/],
  ] as const)
    await t.rejects(sendTraceRequest(swarm as never, { service: 'api', ...request } as never), {
      message,
    });
});
