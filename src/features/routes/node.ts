import type { NodeFeature } from '../../agent/swarm/node-feature.ts';
import { ROUTES_LABEL } from '../../model/network-routes.ts';
import { RouteRows } from './node/route-rows.ts';
import { RouterNamespaces } from './node/router-namespaces.ts';

export const routesOnNode: NodeFeature = {
  open: (agent) => ({
    join(swarm) {
      const routers = new RouterNamespaces(agent, swarm);
      const listRouted = () =>
        swarm.assignments.networks.filter(({ spec }) => ROUTES_LABEL in spec.labels);
      return {
        followTables: (sources) => new RouteRows(swarm, sources),
        onAssignments: () => routers.update(),
        async report() {
          if (listRouted().length === 0) return {};
          return (await import('./node/route-report.ts')).reportRoutes(swarm, routers.errors);
        },
        facts: async () => ({ routedNetworks: listRouted() }),
        close: () => routers.close(),
      };
    },
  }),
};
