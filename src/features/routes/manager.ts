import type { ManagerFeature } from '../../control/index.ts';
import { attachGateways } from '../../control/store/index.ts';

/** The leader keeps the routes' gateways up to date. Changes to nodes and networks already wake its tasks. */
export const routesOnManager: ManagerFeature = (group) => {
  let settledVersion = 0;
  return {
    async settle() {
      const { state } = group.replica;
      const { version } = state;
      if (version === settledVersion) return;
      if (attachGateways(state, { atMs: 0 }).changes.length > 0)
        await group.propose({ kind: 'gateway_attach' });
      settledVersion = version;
    },
  };
};
