import t from 'tap';
import { GROUPS_MAX, mapMesh, type UnusualPath } from '../../../src/health/page/core/node-map.ts';
import { fc } from '../../support/properties.ts';

type KindOf = (from: number, to: number) => UnusualPath['kind'] | false;

/** The nodes from index `up` on are down, and report nothing. */
function mapOf(count: number, kindOf: KindOf, up = count) {
  const nodes = Array.from({ length: count }, (_, i) => ({
    name: String(i),
    view: '',
    isManager: false,
    hasReported: i < up,
    state: i < up ? ('well' as const) : ('down' as const),
  }));
  const paths = nodes.slice(0, up).flatMap((_, from) =>
    nodes.flatMap((_, to) => {
      const kind = from !== to && kindOf(from, to);
      return kind ? { from, to, kind } : [];
    }),
  );
  const { groups, links } = mapMesh(nodes, paths);
  return {
    groups,
    links,
    sizes: groups.map(({ count }) => count),
    lines: links.map(({ from, to, label }) => `${from}-${to} ${label}`),
  };
}

t.test('a small swarm has a line for each pair, and the worse direction counts', async (t) => {
  const { sizes, lines } = mapOf(3, (a, b) => a + b === 2 && (a === 0 ? 'relayed' : 'lossy'));
  t.strictSame(sizes, [1, 1, 1]);
  t.strictSame(lines, ['0-1 direct', '0-2 lossy', '1-2 direct']);
});

t.test('a path that no node has measured is not drawn', async (t) => {
  t.strictSame(mapOf(4, (_, b) => b === 3 && 'unknown', 1).lines, ['0-1 direct', '0-2 direct']);
});

t.test('100 nodes need as many lines as there are causes', async (t) => {
  t.strictSame(mapOf(100, () => false).lines, ['0-0 4,950 direct']);
  const split = mapOf(100, (_, b) => b >= 60 && 'cut', 60);
  t.strictSame(split.sizes, [60, 40]);
  t.strictSame(split.lines, ['0-0 1,770 direct', '0-1 2,400 cut']);
  const sites = mapOf(100, (a, b) => (a === 99 ? 'lossy' : a >= 79 && b >= 79 && 'relayed'));
  t.strictSame(sites.sizes, [79, 20, 1]);
  t.strictSame(sites.lines, [
    ...['0-0 3,081 direct', '0-1 1,580 direct', '1-1 190 relayed'],
    ...['0-2 79 lossy', '1-2 20 lossy'],
  ]);
});

t.test('any mesh fits the map, with each node once and each bad path counted', async (t) => {
  const end = fc.nat(39);
  const paths = fc.array(fc.tuple(end, end, fc.constantFrom('cut', 'lossy', 'relayed')), {
    maxLength: 60,
    size: 'max',
  });
  const keyOf = (a: number, b: number) => [Math.min(a, b), Math.max(a, b)].join();
  const holds = fc.property(paths, (all) => {
    const kinds = new Map(all.flatMap(([a, b, kind]) => (a === b ? [] : [[keyOf(a, b), kind]])));
    const { groups, links } = mapOf(40, (a, b) => kinds.get(keyOf(a, b)) ?? false);
    const names = groups.flatMap(({ nodes }) => nodes.map(({ name }) => name));
    const counted = links
      .flatMap(({ kind, label }) => (kind === 'direct' ? [] : label.split(', ')))
      .reduce((sum, part) => sum + (Number.parseInt(part, 10) || 1), 0);
    const isWhole = names.length === 40 && new Set(names).size === 40;
    return groups.length <= GROUPS_MAX && isWhole && counted === kinds.size;
  });
  await t.resolves(fc.assert(holds));
});
