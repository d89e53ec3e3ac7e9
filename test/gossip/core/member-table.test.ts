import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { currentUpdate, isAlive } from '../../../src/gossip/core/member-table.ts';
import { PeerReachability, streamRoute } from '../../../src/gossip/core/reachability.ts';
import { ringPositionOf } from '../../../src/gossip/core/update.ts';
import { namesOf } from './bench.ts';
import { at, id, showUpdate, update } from './swim-notation.ts';
import { SwimParts } from './swim-parts.ts';

const namesIn = (members: Iterable<{ update: { member: string } }>) =>
  Array.from(members, ({ update }) => update.member).sort();

const toAnn = (address: string) => ({ ...at(address), member: 'ann' });

t.test('the table lists suspects and inactive members by their latest state', async (t) => {
  const parts = new SwimParts(['ann', 'bob suspect 0', 'cat dead 0']);
  const { table } = parts;
  const summary = () => [table.activeCount, namesIn(table.suspects), namesIn(table.inactive)];
  t.strictSame(summary(), [2, ['bob'], ['cat']]);
  for (const text of ['ann suspect 0', 'bob left 0', 'cat alive 1']) parts.set(text);
  t.strictSame(summary(), [2, ['ann'], ['bob']]);
  t.equal(table.size, 3);
});

t.test('a forgotten member leaves no trace, whatever its position', async (t) => {
  const all = ['ann suspect 0', 'bob dead 0', 'cat alive 0', 'ed left 0'];
  const stateOf = ({ table }: SwimParts) => ({
    members: [table.members, table.suspects, table.inactive].map(namesIn),
    known: all.map((text) => table.get(update(text).member) !== undefined),
    digest: table.digestWith(update('me alive 0')),
  });
  for (const first of all)
    for (const second of all.filter((text) => text !== first)) {
      const parts = new SwimParts(all);
      for (const text of [first, second]) parts.table.forget(parts.get(update(text).member));
      const rest = all.filter((text) => text !== first && text !== second);
      t.strictSame(stateOf(parts), stateOf(new SwimParts(rest)), `${first}, then ${second}`);
    }
});

t.test('members with equal views have equal digests, whatever their history', async (t) => {
  const mine = new SwimParts(['bob', 'ann suspect 0', 'ann alive 1']);
  const anns = new SwimParts(['me', 'bob']);
  const digest = mine.table.digestWith(update('me alive 0'));
  t.strictSame(anns.table.digestWith(update('ann alive 1')), digest);
  t.strictSame(mine.table.digestWith(update('me alive 0')), digest, 'reading changes nothing');
  const newer = anns.table.digestWith(update('ann alive 2'));
  t.equal(newer.filter((hash, i) => hash !== digest[i]).length, 1, 'one bucket differs');
});

t.test('the ring version advances only when the members on the ring change', async (t) => {
  const parts = new SwimParts();
  const advanceBy = (change: () => unknown) => {
    const before = parts.table.ringVersion;
    change();
    return Math.sign(parts.table.ringVersion - before);
  };
  for (const [text, want] of [
    ['ann alive 0', 1],
    ['ann suspect 0', 0],
    ['ann dead 0', 1],
    ['ann left 0', 0],
    ['ann alive 1', 1],
  ] as const)
    t.equal(
      advanceBy(() => parts.set(text)),
      want,
      text,
    );
  const meter = () => {
    parts.table.metered = new Set(['ann']);
  };
  t.equal(advanceBy(meter), 1, 'a link becomes metered');
});

t.test('what is known about the route to a member is reset only when it moves', async (t) => {
  const parts = new SwimParts(['ann']);
  parts.makeDirect('ann');
  t.ok(parts.set('ann alive 1').reachability.isDirect);
  const { reachability } = parts.set('ann alive 2 at elsewhere');
  t.strictSame([reachability.isDirect, reachability.route], [false, toAnn('elsewhere')]);
});

t.test('random members are distinct and wanted, even if few match', async (t) => {
  const { table } = new SwimParts([...namesOf(40).map((name) => `${name} dead 0`), 'ann', 'bob']);
  const prng = new Prng(1);
  for (let i = 0; i < 10; i++) {
    t.strictSame(namesIn(table.random(3, prng, isAlive)), ['ann', 'bob']);
    t.equal(table.random(1, prng, isAlive).length, 1);
    t.equal(new Set(table.random(5, prng, () => true)).size, 5);
  }
  t.strictSame(new SwimParts().table.random(3, prng, isAlive), []);
  const steady = new SwimParts(namesOf(5));
  t.equal(steady.table.random(3, steady.prng, isAlive).length, 3, 'every draw is the same');
});

t.test('choosing random members does not scan a table in which many match', async (t) => {
  const { table } = new SwimParts(namesOf(100));
  const lookedAt = (matches: boolean) => {
    let count = 0;
    table.random(3, new Prng(1), () => ++count > 0 && matches);
    return count;
  };
  t.equal(lookedAt(true), 3);
  t.equal(lookedAt(false), 3 * 4 + 100, 'four draws for each, then one scan');
});

t.test('neighbours on the ring are the nearest active, unmetered members', async (t) => {
  const parts = new SwimParts(['cat', 'ann', 'ed', 'bob']);
  const around = (name: string) =>
    ([-1, 1] as const).map((to) => parts.table.neighborOf(ringPositionOf(name), to)?.update.member);
  t.strictSame(around('me'), ['ed', 'ann']);
  t.strictSame(around('bob'), ['ann', 'cat'], 'a member is not its own neighbour');
  parts.set('ann dead 0');
  parts.set('bob suspect 0');
  parts.table.metered = new Set(['ed']);
  t.strictSame(around('me'), ['cat', 'bob']);
});

t.test('the update about a member names its accuser, or the time since its death', async (t) => {
  const parts = new SwimParts(['ann', 'bob suspect 0 exited', 'cat dead 0']);
  const current = (name: string, nowMs = 0) => currentUpdate(parts.get(name), nowMs);
  t.strictSame(current('ann'), update('ann alive 0'));
  t.strictSame(current('bob'), update('bob suspect 0'));
  parts.get('bob').suspicion?.confirm(id('ann'), false);
  t.equal(showUpdate(current('bob')), 'bob suspect 0 by ann');
  parts.get('bob').suspicion?.confirm(id('ed'), true);
  t.equal(showUpdate(current('bob')), 'bob suspect 0 by ed exited');
  t.equal(showUpdate(current('cat', 61_999)), 'cat dead 0 age 61');
  parts.table.set(update('cat dead 0'), undefined, 5000);
  t.equal(showUpdate(current('cat', 7000)), 'cat dead 0 age 2');
  t.equal(showUpdate(current('cat', 4999)), 'cat dead 0 age 0');
});

const STREAM = { address: '', port: 0, stream: 'ann' };

function reachAnn() {
  const peer = new PeerReachability(id('ann'), at('ann'));
  const state = () => (peer.isDirect ? 'direct' : peer.isIndirect ? 'indirect' : 'unsure');
  const answer = (by: 'detour' | 'direct') => {
    peer.tryDetours();
    peer.onAck(by === 'detour');
    return state();
  };
  return { peer, state, answer };
}

t.test('a route that has worked is given up after three misses, a new one after one', async (t) => {
  const { peer, state, answer } = reachAnn();
  t.strictSame([state(), peer.isVerified], ['unsure', false]);
  t.strictSame([answer('detour'), peer.isVerified], ['indirect', true]);
  t.equal(answer('direct'), 'direct');
  t.strictSame([answer('detour'), answer('detour')], ['unsure', 'unsure']);
  t.equal(answer('detour'), 'indirect');
});

t.test('an ack by a detour counts as a miss only if it is the first for its ping', async (t) => {
  const { peer, state, answer } = reachAnn();
  peer.onAck(true);
  t.equal(state(), 'unsure', 'no detour was tried');
  answer('direct');
  peer.onAck(true);
  t.equal(state(), 'direct');
});

t.test('packets take the detours only while the direct route fails', async (t) => {
  const { peer, answer } = reachAnn();
  t.strictSame([peer.route, peer.routes], [toAnn('ann'), [toAnn('ann')]]);
  t.strictSame(peer.tryDetours(), [STREAM]);
  answer('detour');
  t.strictSame([peer.route, peer.routes], [STREAM, [toAnn('ann'), STREAM]]);
  peer.onPacket(at('nat'));
  t.strictSame([peer.route, peer.routes], [STREAM, [toAnn('nat'), STREAM]]);
  t.strictSame(peer.tryDetours(), [toAnn('nat'), STREAM]);
});

t.test(
  'the NAT mapping is the source of the last datagram, or else the reported one',
  async (t) => {
    const { peer } = reachAnn();
    for (const [event, route, want, why] of [
      ['onPacket', at('seen'), 'seen', 'a datagram from another address'],
      ['onPacket', streamRoute(id('ann')), 'seen', 'a stream says nothing about the NAT'],
      ['onReport', at('told'), 'seen', 'the first report'],
      ['onReport', at('told'), 'seen', 'a repeated report'],
      ['onReport', at('changed'), 'changed', 'a changed report'],
      ['onPacket', at('seen'), 'seen', 'a later datagram'],
      ['onPacket', at('ann'), 'changed', 'a datagram from the advertised address'],
    ] as const) {
      peer[event](route);
      t.equal(peer.mapping?.address, want, why);
    }
  },
);

t.test('a single slow round trip is not taken for distance', async (t) => {
  const { peer } = reachAnn();
  const estimates = [20, 30, 900, 800, 10].map((rttMs) => {
    peer.onRoundTrip(rttMs);
    return peer.roundTripMs;
  });
  t.strictSame(estimates, [0, 20, 30, 800, 10]);
});
