import type { NodeFeature } from '../../agent/swarm/node-feature.js';
import { RouteRows } from './node/route-rows.js';
import { RouterNamespaces } from './node/router-namespaces.js';

export const routesOnNode: NodeFeature = {
  open: (agent) => ({
    join(swarm) {
      const routers = new RouterNamespaces(agent, swarm);
      return {
        followTables: (sources) => new RouteRows(swarm, sources),
        onAssignments: () => routers.update(),
        close: () => routers.close(),
      };
    },
  }),
};
