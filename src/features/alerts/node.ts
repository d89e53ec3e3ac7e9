import type { NodeFeature } from '../../agent/swarm/node-feature.ts';
import { type Call, readingRoute } from '../../api/index.ts';
import type { HANDLERS } from './node/handlers.ts';
import { findAlerts } from './node/state.ts';
import { watchAlerts } from './node/watch.ts';

export const alertsOnNode: NodeFeature = {
  open(agent) {
    const handle = (name: keyof typeof HANDLERS) => async (call: Call) =>
      (await import('./node/handlers.ts')).HANDLERS[name](agent, call);
    return {
      routes: [
        readingRoute('GET', '/shoal/v1/alerts', handle('status')),
        readingRoute('POST', '/shoal/v1/alerts', handle('setup')),
        readingRoute('DELETE', '/shoal/v1/alerts', handle('disable')),
        readingRoute('POST', '/shoal/v1/alerts/test', handle('test')),
      ],
      join: () => ({
        close: watchAlerts(agent),
        facts: async () => ({ alertErrors: findAlerts(agent.node.active?.manager)?.errors }),
      }),
    };
  },
};
