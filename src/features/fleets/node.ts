import type { NodeFeature } from '../../agent/swarm/node-feature.ts';
import { json, readingRoute } from '../../api/index.ts';
import { readHistory } from '../../health/problems/core/history-facts.ts';
import { type FleetQuery, listFleets } from '../../model/fleets/list.ts';
import { SteadyClock } from './core/steady-clock.ts';

/** Serves the state of each fleet's sites, and adds it to the facts of the list of problems. */
export const fleetsOnNode: NodeFeature = {
  open({ node }) {
    const clock = new SteadyClock();
    const readSteadyMs = () => Math.floor(clock.read(Date.now(), performance.now()));
    readSteadyMs();
    const list = (query: FleetQuery) => {
      const { manager } = node;
      let lossesMs: ReadonlyMap<string, number> | undefined;
      const findLossMs = (id: string) => {
        lossesMs ??= readHistory(manager.history()).unreachableAtMs;
        return lossesMs.get(id);
      };
      const steadyMs = readSteadyMs();
      return listFleets(manager, { ...query, findLossMs }).map((one) => ({ ...one, steadyMs }));
    };
    return {
      routes: [
        readingRoute('GET', '/shoal/v1/capacity', () => json(node.manager.room())),
        readingRoute('GET', '/shoal/v1/fleets', ({ nowMs, query }) => {
          const [name, key, site] = ['name', 'per', 'site'].map(
            (one) => query.get(one) ?? undefined,
          );
          return json(list({ nowMs, name, key, site }));
        }),
      ],
      join: () => ({
        facts: async () => ({ fleets: node.active?.manager && list({ nowMs: Date.now() }) }),
      }),
    };
  },
};
