import t from 'tap';
import type { RecordMember } from '../../../src/gossip/core/record-dialer.ts';
import { neighboursOn, RINGS, ringNeighbours } from '../../../src/gossip/core/rings.ts';
import { ANSWERED, RoundHop } from '../../../src/gossip/core/round-hop.ts';
import { RoundTrees, type TreeRequest } from '../../../src/gossip/core/round-tree.ts';
import { SilentMembers } from '../../../src/gossip/core/silent-members.ts';
import { SILENT_MEMBERS_MAX, type TreeMember } from '../../../src/gossip/wire/round.ts';
import { namesOf } from './bench.ts';
import { member, requestOf, run, showTree } from './rounds-bench.ts';

const hopOf = (tree: string) => new RoundHop(requestOf(tree));

t.test('a hop finds the children, subtrees and parents in its tree', async (t) => {
  const hop = hopOf('a(b(c(d) e) f)');
  t.strictSame(
    [...hop.children],
    [
      ['b', 1],
      ['f', 5],
    ],
  );
  t.equal(showTree(hop.subtreeAt(1)), 'b(c(d) e)');
  t.equal(hop.subtreeAt(1).length, 4);
  t.strictSame(
    [0, 1, 2, 3, 4, 5].map((index) => hop.parentAt(index)),
    ['', 'a', 'b', 'c', 'b', 'a'],
  );
});

t.test('a hop is complete once every member of its tree has an outcome', async (t) => {
  const hop = hopOf('a(b(c) d)');
  const state = () => [[...hop.unheard], hop.hasNews, hop.isComplete];
  hop.addReport('b', []);
  t.strictSame(state(), [['d'], false, false], 'a receipt');
  hop.addReport('b', [run(0, 2)]);
  hop.giveUp('d', 'silent');
  t.strictSame(state(), [[], true, false]);
  t.strictSame(hop.takeNews(), [run(1, 2), run(3, 1, 'silent')]);
  t.strictSame(state(), [[], false, false]);
  hop.setOwn(ANSWERED);
  t.strictSame([hop.isComplete, hop.takeNews()], [true, [run(0, 1)]]);
});

t.test('a child reports only on its own subtree, and the first outcome stands', async (t) => {
  const hop = hopOf('a(b(c d e) f)');
  hop.addReport('c', [run(0, 1)]);
  hop.giveUp('c', 'failed');
  hop.addReport('b', [run(2, 1, 'silent'), run(4, 1)]);
  t.strictSame(hop.takeNews(), [run(3, 1, 'silent')]);
  hop.addReport('b', [run(0, 99)]);
  t.strictSame(hop.takeNews(), [run(1, 2), run(4, 1)]);
  hop.giveUp('b', 'failed');
  t.strictSame(hop.takeNews(), []);
});

t.test('the members below a lost child are unreached', async (t) => {
  const hop = hopOf('a(b(c d) e)');
  hop.giveUp('b', 'failed');
  t.strictSame(hop.takeNews(), [run(1, 1, 'failed'), run(2, 2, 'unreached')]);
});

t.test('adjacent outcomes merge into one run only if they are equal', async (t) => {
  const hop = hopOf('a(b c d e f g)');
  hop.addReport('c', [run(0, 1, 'answered', [1])]);
  hop.addReport('g', [run(0, 1, 'failed')]);
  hop.addReport('d', [run(0, 1)]);
  hop.addReport('b', [run(0, 1, 'answered', [1])]);
  hop.addReport('e', [run(0, 1, 'failed')]);
  hop.setOwn({ verdict: 'answered', lacking: [1] });
  t.strictSame(hop.takeNews(), [
    run(0, 3, 'answered', [1]),
    run(3, 1),
    run(4, 1, 'failed'),
    run(6, 1, 'failed'),
  ]);
});

t.test('positions on the rings stay the same between releases', async (t) => {
  const fnv1a = (id: string, ring: number) =>
    Buffer.from(id).reduce(
      (hash, byte) => Math.imul(hash ^ byte, 0x01000193),
      0x811c9dc5 ^ Math.imul(ring, 0x9e3779b9),
    );
  const position = (id: string, ring: number) => {
    const mixed = Math.imul(fnv1a(id, ring) ^ (fnv1a(id, ring) >>> 16), 0x85ebca6b);
    return (mixed ^ (mixed >>> 13)) >>> 0;
  };
  for (let ring = 0; ring < RINGS; ring++) {
    const order = namesOf(12).sort((a, b) => position(a, ring) - position(b, ring));
    for (const [i, self] of order.entries()) {
      const others = namesOf(12).filter((id) => id !== self);
      t.strictSame(neighboursOn(ring, self, others), [order[(i + 1) % 12], order.at(i - 1)]);
      const links = ringNeighbours(namesOf(12), ring + 1).get(self)!;
      t.strictSame(
        links.slice(-2).sort(),
        neighboursOn(ring, self, others).sort(),
        'for trees too',
      );
    }
  }
  t.strictSame([neighboursOn(0, 'a', []), neighboursOn(0, 'a', ['b'])], [[], ['b', 'b']]);
});

t.test('members at the same position of a ring are ordered by their ids', async (t) => {
  // These two words have the same FNV-1a hash.
  const [low, high] = ['costarring', 'liquid'];
  t.strictSame(neighboursOn(0, low, ['a', high]), [high, 'a']);
  t.strictSame(neighboursOn(0, high, ['a', low]), ['a', low]);
  for (const pair of [
    [low, high],
    [high, low],
  ])
    t.strictSame(neighboursOn(0, 'a', pair), [low, high]);
});

/** Plans a tree from `a` to all members, unless `request` says otherwise. */
function plan(members: readonly RecordMember[], request: Partial<TreeRequest> = {}) {
  const trees = new RoundTrees('a');
  const all = { asked: new Set(), topics: [], mayRelay: () => true, isPreferred: () => true };
  const targets = new Set(members.map(({ id }) => id));
  trees.setMembers(new Map(namesOf(9).map((id) => [`old-${id}`, member(`old-${id}`)])));
  trees.plan({ ...all, targets });
  trees.setMembers(new Map([member('a'), ...members].map((one) => [one.id, one])));
  return trees.plan({ ...all, targets, ...request });
}

const membersOf = (count: number) => namesOf(count).map((id) => member(id));

function parentsIn(tree: readonly TreeMember[]): Map<string, string> {
  const hop = new RoundHop({ ...requestOf('a'), tree });
  return new Map(tree.slice(1).map(({ id }, i) => [id, hop.parentAt(i + 1)]));
}

/** Returns the number of hops from `a` to each member along the links of `graph`. */
function distancesIn(graph: ReadonlyMap<string, readonly string[]>): Map<string, number> {
  const distances = new Map([['a', 0]]);
  for (const [id, hops] of distances)
    for (const next of graph.get(id) ?? []) if (!distances.has(next)) distances.set(next, hops + 1);
  return distances;
}

t.test('in a full mesh, every target is a child of the origin', async (t) => {
  t.equal(showTree(plan(membersOf(6), { asked: new Set(['m1']) })), 'a(m0 m1? m2 m3 m4 m5)');
  t.ok(
    [...parentsIn(plan(membersOf(7))).values()].some((id) => id !== 'a'),
    'eight members',
  );
});

t.test(
  'a tree follows the shortest paths along the rings of running, unmetered members',
  async (t) => {
    const off = [member('metered', { isMetered: true }), member('down', { state: 'restarting' })];
    const members = [...membersOf(30), member('suspect', { state: 'suspect' })];
    const graph = ringNeighbours(['a', ...members.map(({ id }) => id)], RINGS);
    const distances = distancesIn(graph);
    const parents = parentsIn(plan([...members, ...off], { mayRelay: (id) => id !== 'a' }));
    const isShortest = (id: string, parent = parents.get(id)!) =>
      graph.get(id)!.includes(parent) && distances.get(parent) === distances.get(id)! - 1;
    t.strictSame(
      members.filter(({ id }) => !isShortest(id)),
      [],
    );
    t.strictSame(
      off.map(({ id }) => parents.get(id)),
      ['a', 'a'],
      'the others are dialed',
    );
    for (const { id } of members) {
      const path = plan(members, { targets: new Set(['a', id]) });
      t.equal(path.length, distances.get(id)! + 1, `only the path to ${id}`);
    }
  },
);

t.test('the search for paths ends at the last target', async (t) => {
  const [neighbour] = neighboursOn(0, 'a', namesOf(30));
  const tried: string[] = [];
  const mayRelay = (id: string) => tried.push(id) > 0;
  plan(membersOf(30), { targets: new Set(['a', neighbour!]), mayRelay });
  t.strictSame(tried, []);
});

t.test(
  'the ring of a topic is used for up to 16 subscribers, and without absent ones',
  async (t) => {
    for (const [count, isUsed] of [
      [16, true],
      [17, false],
    ] as const) {
      const subscribers = namesOf(count);
      const depthsOf = (topics: string[][]) =>
        showTree(plan(membersOf(60), { targets: new Set(subscribers), topics }));
      t.equal(depthsOf([subscribers]) !== depthsOf([]), isUsed, `${count} subscribers`);
    }
    const withAbsent = plan(membersOf(2), { topics: [namesOf(12)] });
    t.equal(showTree(withAbsent), 'a(m0 m1)');
  },
);

t.test('a tree never passes a member that may not relay, and prefers good links', async (t) => {
  const ids = namesOf(3);
  const [next = '', previous = ''] = neighboursOn(0, 'a', ids);
  const far = ids.find((id) => id !== next && id !== previous)!;
  const parentOfFar = (request: Partial<TreeRequest>) =>
    parentsIn(plan(membersOf(3), { topics: [ids], ...request })).get(far);
  for (const relay of [next, previous]) {
    const mayRelay = (id: string) => id === relay;
    t.equal(parentOfFar({ mayRelay }), relay);
    t.equal(parentOfFar({ isPreferred: (parent) => parent === 'a' || parent === relay }), relay);
    t.equal(parentOfFar({ mayRelay, isPreferred: () => false }), relay, 'a bad link beats a dial');
  }
  t.equal(parentOfFar({ mayRelay: () => false }), 'a');
});

t.test('a member stays silent until it shows a higher incarnation', async (t) => {
  const silent = new SilentMembers('a');
  const state = () => [silent.list(), silent.takeHasChanged()];
  t.strictSame(state(), [[], false]);
  t.ok(silent.add({ id: 'b', incarnation: 1 }, 0));
  t.strictSame(state(), [[{ id: 'b', incarnation: 1 }], true]);
  t.notOk(silent.add({ id: 'b', incarnation: 2 }, 0), 'already listed');
  silent.hear('b', 2);
  silent.hear('c', 5);
  t.strictSame(state(), [[{ id: 'b', incarnation: 2 }], false]);
  silent.hear('b', 3);
  t.strictSame(state(), [[], true]);
  t.notOk(silent.add({ id: 'b', incarnation: 2 }, 0), 'already refuted');
  t.ok(silent.add({ id: 'b', incarnation: 3 }, 0));
});

t.test('a member refutes each claim once, with an incarnation that fits the wire', async (t) => {
  const silent = new SilentMembers('a');
  const refute = (incarnation: number) => [silent.refute(incarnation), silent.incarnationOf('a')];
  t.strictSame([4, 4, 3, 5].map(refute), [
    [true, 5],
    [false, 5],
    [false, 5],
    [true, 6],
  ]);
  t.strictSame(refute(0xffff_ffff), [true, 0xffff_ffff]);
});

t.test('three members can become silent together, then one every five seconds', async (t) => {
  const silent = new SilentMembers('a');
  const waitAfterAdding = (id: string, nowMs: number) => {
    silent.add({ id, incarnation: 0 }, nowMs);
    return Math.max(0, silent.nextFindingMs - nowMs);
  };
  t.strictSame(
    ['b', 'c', 'd', 'e'].map((id) => waitAfterAdding(id, 0)),
    [0, 0, 5000, 10_000],
  );
  t.strictSame(
    ['f', 'g', 'h'].map((id) => waitAfterAdding(id, 60_000)),
    [0, 0, 5000],
  );
  for (const id of namesOf(SILENT_MEMBERS_MAX)) silent.add({ id, incarnation: 0 }, 0);
  t.equal(silent.ids.size, SILENT_MEMBERS_MAX, 'the list fits into a request');
});

t.test('only the incarnations of this member and of current members are kept', async (t) => {
  const silent = new SilentMembers('a');
  for (const id of ['a', 'b', 'c', 'd']) silent.hear(id, 3);
  silent.add({ id: 'b', incarnation: 3 }, 0);
  silent.takeHasChanged();
  const retain = (...kept: string[]) => {
    silent.retain((id) => kept.includes(id));
    return [['a', 'b', 'c', 'd'].map((id) => silent.incarnationOf(id)), silent.takeHasChanged()];
  };
  t.strictSame(retain('b', 'c'), [[3, 3, 3, 0], false]);
  t.strictSame(retain('c'), [[3, 0, 3, 0], true]);
  t.strictSame(silent.list(), []);
});
