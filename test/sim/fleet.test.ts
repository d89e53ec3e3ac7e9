import t from 'tap';
import type { Outcome } from './fleet/counts.ts';
import { FLEET_PARTS, type FleetPart } from './fleet/run.ts';

const [SMALL, LARGE] = [9, 24];
/** Three of the nodes are managers. */
const GROWTH = (LARGE - 3) / (SMALL - 3);
/** A count may exceed its order of growth by this factor, since the swarms are small and racks are whole nodes. */
const MARGIN = 1.5;

/**
 * Says with which power of the swarm's size a figure may grow. What a node does for a change elsewhere is constant, and
 * what it does when all change is linear. The leader's work is linear, because services and tasks grow with the nodes.
 */
const POWERS: Readonly<Record<FleetPart, readonly (readonly [string, string, number])[]>> = {
  control: [
    ['joins', 'bytes', 1],
    ['deployment', 'bytes', 1],
    ['deployment', 'log entries', 1],
    ['rest', 'bytes', 0],
    ['rest', 'leader rows', 1],
    ['a new service', 'bytes', 0],
    ['one update', 'messages', 0],
    ['one update', 'log entries', 0],
    ['one update', 'seconds', 0],
    ['rack lost', 'leader rows', 1],
    ['partition', 'log entries', 1],
    ['partition', 'leader rows', 1.3],
    ['all restart', 'log entries', 1],
    ['all restart', 'bytes', 1],
  ],
  membership: [
    ['joins', 'bytes', 1.3],
    ['rest', 'bytes', 0],
    ['rest', 'steps', 0],
    ['host lost', 'messages', 0],
    ['partition', 'messages', 1],
    ['all restart', 'bytes', 1.3],
  ],
  records: [
    ['rest', 'bytes', 0],
    ['ten changes', 'messages', 0],
    ['ten changes', 'steps', 0],
    ['one join', 'messages', 0],
    ['all restart', 'messages', 1],
  ],
};

async function run(part: FleetPart, nodes: number) {
  const outcomes = new Map<string, Outcome['figures']>();
  await FLEET_PARTS[part]({ nodes, seed: 1 }, ({ scenario, figures }) =>
    outcomes.set(scenario, figures),
  );
  return outcomes;
}

for (const part of Object.keys(POWERS) as FleetPart[])
  t.test(`${part}: no count grows faster than it should`, async (t) => {
    const [small, large] = [await run(part, SMALL), await run(part, LARGE)];
    for (const [scenario, figures] of [...small, ...large]) {
      t.notOk(Object.values(figures).some(Number.isNaN), `${scenario} comes to its end`);
      t.notOk(figures['false deaths'] || figures['new tasks'], `${scenario} harms no other node`);
    }
    for (const [scenario, name, power] of POWERS[part]) {
      const [before = Number.NaN, after = Number.NaN] = [small, large].map(
        (one) => one.get(scenario)?.[name],
      );
      const limit = MARGIN * before * GROWTH ** power;
      t.ok(after <= limit, `${scenario}, ${name}: ${Math.round(before)} and ${Math.round(after)}`);
    }
  });
