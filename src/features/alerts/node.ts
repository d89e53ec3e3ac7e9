import type { NodeFeature } from '../../agent/swarm/node-feature.js';
import { type Call, readingRoute } from '../../api/index.js';
import type { HANDLERS } from './node/handlers.js';
import { findAlerts } from './node/state.js';
import { watchAlerts } from './node/watch.js';

export const alertsOnNode: NodeFeature = {
  open(agent) {
    const handle = (name: keyof typeof HANDLERS) => async (call: Call) =>
      (await import('./node/handlers.js')).HANDLERS[name](agent, call);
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
