import type { SwarmEdge } from '../../../src/features/policy/index.ts';
import { drawFlows } from '../../../src/health/page/node/flow-views.ts';
import { NAMESPACE_LABEL } from '../../../src/model/service-model.ts';
import { makeEdge } from '../../features/policy/edges.ts';

/** Draws the flows of a swarm in which `shop_web` belongs to the stack `shop`, and names with `gone` are removed. */
export function drawSwarm(edges: readonly SwarmEdge[], view?: string) {
  const keys = new Set(edges.flatMap(({ source, destination }) => [source, destination]));
  const services = [...keys]
    .filter((key) => key.startsWith('service:') && !key.includes('gone'))
    .map((key) => key.slice('service:'.length))
    .map((name) => {
      const labels = name.includes('_') ? { [NAMESPACE_LABEL]: name.split('_')[0] } : {};
      return { id: name, name, labels, networks: [] };
    });
  return drawFlows(edges, { services, networks: [], cluster: {} } as never, view);
}

const times = <Item>(count: number, make: (i: number) => Item) =>
  Array.from({ length: count }, (_, i) => make(i));
const denied = { verdict: 'denied' } as const;

const shop = (stack: string) => [
  makeEdge(`${stack}_web`, `${stack}_db`, 5432, denied),
  makeEdge('shoal-http', `${stack}_web`, 8000),
  makeEdge(`${stack}_web`, `${stack}_api`, 8080),
  makeEdge(`${stack}_api`, `${stack}_web`, 9000, { verdict: 'audited' }),
  makeEdge(`${stack}_api`, `${stack}_db`, 5432),
  makeEdge(`${stack}_api`, `${stack}_cache`, 6379),
  makeEdge(`${stack}_cache`, `${stack}_cache`, 16_379),
  makeEdge(`${stack}_worker`, `${stack}_db`, 5432),
  makeEdge(`${stack}_worker`, 'outside:203.0.113.9', 443),
];

const longName = (i: number) => `WWWW-a-long-name-of-a-service-that-goes-on-and-on-${i}`;

/** The first three are from swarms of 100 services or more. */
export const FLOW_GRAPHS = {
  stacks: drawSwarm(times(20, (i) => shop(`shop${i}`)).flat()).graph,
  hub: drawSwarm(
    times(100, (i) =>
      i % 4 === 3
        ? makeEdge('db', `sink${i}`, 9000 + i)
        : makeEdge(`client${i}`, 'db', 5432, i < 3 ? denied : {}),
    ),
    'flows/services/db',
  ).graph,
  mesh: drawSwarm(
    times(150, (i) =>
      makeEdge(`big_s${i % 100}`, `big_s${(i * i + 1) % (i < 100 ? 23 : 100)}`, 80),
    ),
  ).graph,
  dense: drawSwarm(
    times(20, (i) => makeEdge(`app_a${i % 5}`, `app_b${i % 4}`, 80 + i, i % 7 ? {} : denied)),
  ).graph,
  long: drawSwarm(times(24, (i) => makeEdge(longName(i % 8), longName(0), 65_000 + i, denied)))
    .graph,
};
