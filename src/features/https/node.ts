import type { NodeFeature } from '../../agent/swarm/node-feature.js';
import type { OwnNode } from '../../agent/swarm/swarm-view.js';
import { json, type Route } from '../../api/index.js';
import { readRoutedPort } from './model/http-routes.js';
import { NodeProxies } from './node/node-proxies.js';
import { ProxyFiles } from './node/proxy-files.js';

export const httpsOnNode: NodeFeature = {
  open: ({ config, node, log }) => ({
    routes: certificateRoutes(node),
    join(swarm) {
      const proxies = new NodeProxies({
        attachments: swarm.attachments,
        files: new ProxyFiles(config.dataDir),
        log,
        assignments: () => swarm.assignments,
        isConfirmed: () => swarm.session.isConfirmed,
        usable: (networkIds) => swarm.usable(networkIds),
      });
      return {
        tasks: {
          extendNetworks: (networks) => proxies.extend(networks),
          adapt: (runtimeTask, task) => proxies.mount(runtimeTask, task),
          lacks: (task) => proxies.lacks(task),
          routedPort: readRoutedPort,
        },
        onAssignments: () => proxies.update(),
        report: async () => (await import('./node/http-facts.js')).reportHttp(proxies, swarm),
        close: (forget) => proxies.close(forget),
      };
    },
  }),
  removeFiles: (dataDir) => new ProxyFiles(dataDir).keep(new Set()),
};

/** Returns the routes of `shoal https`. */
function certificateRoutes(node: OwnNode): Route[] {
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
