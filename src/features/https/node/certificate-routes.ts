import type { OwnNode } from '../../../agent/swarm/swarm-view.js';
import { json, type Route } from '../../../api/index.js';

/** The routes of `shoal https`. */
export function certificateRoutes(node: OwnNode): Route[] {
  return [
    {
      method: 'GET',
      path: '/shoal/v1/certificates',
      readsSwarm: true,
      handle: () => json(node.manager.certificates.list()),
    },
    {
      method: 'POST',
      path: '/shoal/v1/certificates/rotate',
      readsSwarm: true,
      handle: async () => json({ names: await node.manager.certificates.rotate() }, 202),
    },
    {
      method: 'POST',
      path: '/shoal/v1/certificates/:name/renew',
      readsSwarm: true,
      handle: async (call) => {
        await node.manager.certificates.request(call.param('name'));
        return json({}, 202);
      },
    },
  ];
}
