import t from 'tap';
import { updateMessage } from '../../../src/gossip/core/outbox.ts';
import { streamRoute } from '../../../src/gossip/core/reachability.ts';
import { DIGEST_BUCKETS } from '../../../src/gossip/wire/packet.ts';
import { INCARNATION_MAX } from '../../../src/gossip/wire/update.ts';
import { namesOf, timesOf } from './bench.ts';
import { CHANGES, MembershipBench, PROBING } from './membership-bench.ts';
import { at, id, packet, update } from './swim-notation.ts';

const changesIn = (lines: readonly string[]) => lines.filter((line) => CHANGES.test(line));
const told = (...updates: string[]) => updates.map(update).map(updateMessage);
const DIGEST = 'me alive 0, digest request';

t.test('an update in any state introduces a member, and is passed on', async (t) => {
  for (const [heard, kept, broadcast] of [
    ['ann alive 3', 'ann alive 3', 'ann alive 3'],
    ['ann suspect 3 by ed', 'ann suspect 3 by ed', 'ann suspect 3 by ed'],
    ['ann dead 3 by ed silent age 9', 'ann dead 3 by ed', 'ann dead 3 by ed silent'],
    ['ann left 3 age 9', 'ann left 3', 'ann left 3'],
  ] as const) {
    const bench = new MembershipBench(['ed']);
    t.strictSame(bench.hear(heard), [`0 ${heard} (was unknown)`]);
    t.strictSame(bench.core.updates(), ['me alive 0', 'ed alive 0', kept].map(update));
    t.strictSame(bench.takeBroadcasts(), [broadcast]);
    t.has(bench.core.stats(), { claimsNew: 2, suspicions: heard.includes('suspect') ? 1 : 0 });
  }
});

t.test('a member that others have already forgotten is not introduced again', async (t) => {
  const bench = new MembershipBench(['ed']);
  bench.hear('ann dead 0 age 86400', 'bob left 0 age 86400', 'cat dead 0 age 86399');
  bench.hear('flo alive 0 age 86400');
  t.strictSame(
    bench.core.updates().map(({ member }) => member),
    ['me', 'ed', 'cat', 'flo'],
  );
  t.equal(bench.core.stats().claimsExpired, 2);
});

t.test('a full table forgets its oldest inactive member, or refuses the new one', async (t) => {
  const inactive = ['ann dead 0 age 5', 'bob left 0 age 9', 'cat dead 0 age 7'];
  const bench = new MembershipBench(['ed', ...inactive], { membersMax: 4 });
  bench.hear('bob left 1 age 9');
  t.strictSame(bench.hear('m0 alive 0'), [
    '0 bob left 1 (was left, forgotten)',
    '0 m0 alive 0 (was unknown)',
  ]);
  t.strictSame(bench.takeBroadcasts(), ['m0 alive 0'], 'its gossip is dropped too');
  bench.hear('m1 alive 0', 'm2 alive 0');
  t.strictSame(bench.hear('m3 alive 0'), []);
  t.has(bench.core.stats(), { membersForgotten: 3, membersRefused: 1 });
});

t.test('an update that is not newer is neither applied nor passed on', async (t) => {
  for (const [known, heard, claimsStale] of [
    ['ann alive 1', 'ann alive 1', 1],
    ['ann alive 1', 'ann suspect 0 by bob', 1],
    ['ann alive 1', 'ann dead 0 by bob exited', 1],
    ['ann suspect 1 by ed', 'ann alive 1', 1],
    ['ann suspect 1 by ed', 'ann suspect 0 by bob', 1],
    ['ann suspect 1 by ed', 'ann suspect 1 at aaa by bob', 1],
    ['ann suspect 1 by ed', 'ann suspect 1 by ed', 0],
    ['ann suspect 1 by ed', 'ann suspect 1', 0],
    ['ann dead 1', 'ann suspect 1 by bob', 1],
  ] as const) {
    const bench = new MembershipBench(['ed', 'bob', known]);
    t.strictSame(changesIn(bench.hear(heard)), [], `${known}, then ${heard}`);
    t.strictSame([bench.stateOf('ann'), bench.takeBroadcasts()], [known, []]);
    t.has(bench.core.stats(), { claimsStale });
  }
});

t.test('a newer update is passed on, and reported if the state or address changes', async (t) => {
  for (const [known, heard, was] of [
    ['ann alive 1', 'ann alive 2', undefined],
    ['ann alive 1', 'ann alive 2 at elsewhere', 'alive'],
    ['ann alive 1', 'ann suspect 1 by ed', 'alive'],
    ['ann alive 1', 'ann dead 1 by ed exited', 'alive'],
    ['ann alive 1', 'ann left 1', 'alive'],
    ['ann suspect 1 by ed', 'ann suspect 2 by ed', undefined],
    ['ann suspect 1 by ed', 'ann alive 2', 'suspect'],
    ['ann suspect 1 by ed', 'ann left 1', 'suspect'],
    ['ann dead 1', 'ann dead 2', undefined],
    ['ann dead 1', 'ann alive 2', 'dead'],
  ] as const) {
    const bench = new MembershipBench(['ed', 'bob', known]);
    t.strictSame(
      bench.hear(heard),
      was ? [`0 ${heard} (was ${was})`] : [],
      `${known}, then ${heard}`,
    );
    t.strictSame([bench.stateOf('ann'), bench.takeBroadcasts()], [heard, [heard]]);
  }
});

t.test('a member that misses another at its old address is told the new one', async (t) => {
  const bench = new MembershipBench(['ed', 'ann alive 1']);
  t.strictSame(bench.hear('ann suspect 0 at old by ed'), ['0 ed: ann alive 1']);
  t.strictSame(bench.hear('ann alive 0 at old'), []);
  const request = { kind: 'pingRequest', seq: 1, target: id('ann'), endpoint: at('old') } as const;
  t.strictSame(bench.receive('ed', [request]), ['0 ed: ann alive 1', '0 old: ping ann']);
});

t.test('a move is forwarded across metered links, except by a member behind one', async (t) => {
  for (const [metered, heard, want] of [
    [['bob'], 'ann alive 1 at new', ['0 bob: ann alive 1 at new']],
    [['bob'], 'ann alive 1', []],
    [['bob', 'me'], 'ann alive 1 at new', []],
  ] as const) {
    const lines = new MembershipBench(['ed', 'ann', 'bob']).meter(...metered).hear(heard);
    t.strictSame(
      lines.filter((line) => line.startsWith('0 bob:')),
      want,
    );
  }
});

t.test('a member refutes any update that overrides its own', async (t) => {
  for (const [heard, refutation, accusations] of [
    ['me alive 0', undefined, 0],
    ['me alive 4', 'me alive 5', 0],
    ['me suspect 0 by ed', 'me alive 1', 1],
    ['me dead 7', 'me alive 8', 1],
    [`me dead ${INCARNATION_MAX - 1}`, `me alive ${INCARNATION_MAX}`, 1],
  ] as const) {
    const bench = new MembershipBench(['ed']);
    t.strictSame(bench.hear(heard), refutation ? [`0 ${refutation} (was alive)`] : [], heard);
    t.strictSame(bench.takeBroadcasts(), refutation ? [refutation] : []);
    t.equal(bench.core.awarenessScore, accusations);
    t.has(bench.core.stats(), { refutations: accusations, idConflicts: 0 });
  }
  const bench = new MembershipBench(['ed']);
  t.strictSame(bench.hear(`me dead ${INCARNATION_MAX}`), [], 'the incarnation never overflows');
  t.equal(bench.core.stats().incarnationsExhausted, 1);
});

t.test('a duplicate of this member is refuted three times, then once per minute', async (t) => {
  const bench = new MembershipBench(['ed']);
  let incarnation = 0;
  const refutedAt = (nowMs: number) => {
    bench.until(nowMs);
    const claims = Array.from({ length: 5 }, () => {
      incarnation += 2;
      return `me alive ${incarnation} at clone`;
    });
    return bench.hear(...claims).length;
  };
  t.strictSame([0, 59_999, 60_000, 119_999, 180_000, 900_000].map(refutedAt), [3, 0, 1, 0, 2, 3]);
  t.equal(bench.core.stats().idConflicts, 30);
  t.equal(bench.hear('me suspect 99').length, 1, 'a suspicion at its own address is not limited');
});

t.test('a packet reconciles the table with the fact that its sender is alive', async (t) => {
  const sync = `0 ann: ${DIGEST}`;
  for (const [known, incarnation, source, want] of [
    ['bob', 0, 'ann', [sync]],
    ['ann alive 1', 1, 'ann', []],
    ['ann alive 1', 0, 'ann', ['0 ann: ann alive 1']],
    ['ann alive 1', 2, 'nat', [`0 nat: ${DIGEST}`]],
    ['ann suspect 1 by ed', 1, 'ann', ['0 ann: ann suspect 1 by ed']],
    ['ann suspect 1 by ed', 2, 'ann', ['0 ann alive 2 (was suspect)']],
    ['ann suspect 1 by ed', 2, 'nat', [`0 nat: ${DIGEST}`]],
    ['ann dead 1', 1, 'ann', ['0 ann: ann dead 1 age 0', sync]],
    ['ann dead 1', 2, 'ann', ['0 ann alive 2 (was dead)', sync]],
  ] as const) {
    const bench = new MembershipBench(['ed', known]);
    t.strictSame(bench.receive('ann', [], incarnation, source), want, `${known}, ${incarnation}`);
    t.strictSame(bench.takeBroadcasts(), changesIn(want).length > 0 ? ['ann alive 2'] : []);
    bench.receive('ann', told('flo alive 0'), incarnation, source);
    t.ok(bench.takeBroadcasts().includes('flo alive 0'), 'such a sync is no join');
  }
});

t.test('a sender is corrected at most every 200 ms', async (t) => {
  const bench = new MembershipBench(['ed', 'ann alive 1']);
  const corrections = [100, 299, 300].map((nowMs) => {
    bench.until(nowMs);
    return bench.receive('ann').length;
  });
  t.strictSame(corrections, [1, 0, 1]);
});

t.test('packets from this member and pings for other members are only counted', async (t) => {
  const bench = new MembershipBench(['ed']);
  const ping = (from: string, target: string) =>
    bench.receive(from, [{ kind: 'ping', seq: 4, target: id(target) }]);
  t.strictSame([ping('me', 'me'), ping('ed', 'ann'), ping('ed', 'me')], [[], [], ['0 ed: ack 4']]);
  t.has(bench.core.stats(), { packetsFromSelf: 1, pingsForOthers: 1 });
});

t.test('a digest request is answered with the differing updates', async (t) => {
  const buckets = Array.from({ length: DIGEST_BUCKETS }, () => 0);
  const digest = { kind: 'digest', wantsReply: true, busy: false, buckets } as const;
  t.strictSame(new MembershipBench(['ed']).receive('ed', [digest]), [
    '0 ed: digest reply',
    '0 ed: me alive 0, ed alive 0',
  ]);
});

t.test('round trips are reported as a moving average', async (t) => {
  const bench = new MembershipBench(['ann'], PROBING);
  bench.until(580);
  t.strictSame(bench.ack('ann'), ['580 ann is 80 ms away']);
  bench.until(1660);
  t.strictSame(bench.ack('ann'), ['1660 ann is 90 ms away']);
});

t.test(
  'the nack of a relay shows that a failed probe is not the fault of this member',
  async (t) => {
    for (const nacks of [0, 1]) {
      const bench = new MembershipBench(['ann', 'ed'], PROBING);
      bench.until(1400);
      if (nacks > 0)
        bench.receive('ed', [{ kind: 'nack', seq: bench.wire.seqOf('ed: pingRequest') }]);
      t.strictSame(bench.until(1500, CHANGES), ['1500 ann suspect 0 by me (was alive)']);
      t.equal(bench.core.awarenessScore, 1 - nacks);
    }
  },
);

t.test('a NAT mapping is learned from reports and from the source of packets', async (t) => {
  const bench = new MembershipBench(['ed', 'ann']);
  const routes = () =>
    bench.give({ kind: 'verify', member: id('ann') }).filter((line) => line.endsWith('detour'));
  bench.receive('ann', [{ kind: 'mapping', member: id('ann'), endpoint: at('nat1') }]);
  t.equal(routes()[0], '0 nat1: ping ann detour');
  bench.receive('ann', [], 0, 'nat2');
  t.equal(routes()[0], '0 nat2: ping ann detour');
});

t.test('the set of indirect members is replaced when, and only when, it changes', async (t) => {
  const bench = new MembershipBench(['ed', 'ann', 'bob', 'cat'], { membersMax: 4 });
  const before = bench.reach('ann', 'stream').reach('bob', 'stream').indirect;
  t.strictSame([...before], ['ann', 'bob']);
  t.equal(bench.reach('ann', 'stream').reach('ed', 'udp').indirect, before);
  t.strictSame([...bench.reach('ann', 'udp').indirect], ['bob']);
  bench.reach('cat', 'stream').hear('bob alive 1 at new');
  t.strictSame([...bench.indirect], ['cat'], 'a member has moved');
  bench.hear('cat left 0', 'flo alive 0');
  t.strictSame([...bench.indirect], [], 'a member is forgotten');
});

t.test(
  'only an active member without a metered link is checked or verified on demand',
  async (t) => {
    for (const kind of ['check', 'verify'] as const) {
      const bench = new MembershipBench(['ed', 'ann', 'bob dead 0', 'cat'])
        .reach('ann', 'udp')
        .meter('cat');
      const sent = ['ann', 'bob', 'cat', 'unknown'].flatMap((name) =>
        bench.give({ kind, member: id(name) }),
      );
      t.strictSame(sent, ['0 ann: ping ann'], kind);
    }
  },
);

t.test('a verification across a metered link is left to the next regular probe', async (t) => {
  const bench = new MembershipBench(['ann'], PROBING).meter('ann');
  bench.answering.add('ann');
  t.strictSame(timesOf(bench.until(5000, /ping/)), [500]);
  bench.give({ kind: 'verify', member: id('ann') });
  t.strictSame(timesOf(bench.until(10_000, /ping/)), [5500]);
});

t.test('a new stream starts a sync, unless UDP keeps the member in contact', async (t) => {
  const bench = new MembershipBench(['ed', 'suspect suspect 0', 'hidden', 'metered']);
  bench.reach('hidden', 'stream').meter('metered');
  for (const name of ['ed', 'unknown', 'suspect', 'hidden', 'metered']) {
    const want = name === 'ed' ? [] : [`0 stream to ${name}: ${DIGEST}`];
    t.strictSame(bench.give({ kind: 'connected', member: id(name) }), want, name);
  }
});

t.test('what a sync over a new stream reveals is passed on', async (t) => {
  const bench = new MembershipBench(['ed']);
  bench.give({ kind: 'connected', member: id('ann') });
  const source = streamRoute(id('ann'));
  bench.give({ kind: 'packet', source, packet: packet('ann', told('ann alive 0')) });
  t.strictSame(bench.takeBroadcasts(), ['ann alive 0']);
});

t.test('a member that moves tells the active members on all their routes', async (t) => {
  const bench = new MembershipBench(['ed', 'ann', 'bob dead 0']).reach('ann', 'stream');
  t.strictSame(bench.give({ kind: 'move', endpoint: at('new') }), [
    '0 ann: me alive 1 at new',
    '0 ed: me alive 1 at new',
    '0 me alive 1 at new (was alive)',
    '0 stream to ann: me alive 1 at new',
  ]);
  bench.hear(`me alive ${INCARNATION_MAX - 1} at new`);
  bench.give({ kind: 'move', endpoint: at('newer') });
  t.equal(bench.stateOf('me'), `me alive ${INCARNATION_MAX} at newer`);
});

t.test('a member announces twice that it leaves or restarts, and is then done', async (t) => {
  for (const [input, farewell] of [
    [{ kind: 'leave' }, 'me left 0'],
    [{ kind: 'leave', isRestart: true }, 'me dead 0 exited'],
  ] as const) {
    const bench = new MembershipBench(['ed', 'bob dead 0']);
    t.strictSame(bench.give(input), [`0 ed: ${farewell}`]);
    t.strictSame([bench.until(99), bench.hasLeft], [[], false]);
    t.strictSame([bench.until(100), bench.hasLeft], [[`100 ed: ${farewell}`], true]);
    t.equal(bench.core.nextDeadlineMs(), undefined);
    bench.nowMs = 5000;
    t.strictSame(bench.give({ kind: 'timeout' }), []);
    t.equal(bench.core.stats().lateWakes, 0);
  }
  t.equal(new MembershipBench(namesOf(20)).give({ kind: 'leave' }).length, 16);
});

t.test('a leaving member neither refutes its farewell nor starts anything new', async (t) => {
  const bench = new MembershipBench(['ed']);
  bench.give({ kind: 'leave' });
  t.strictSame(bench.hear('me left 0'), []);
  for (const input of [
    { kind: 'leave', isRestart: true },
    { kind: 'move', endpoint: at('new') },
    { kind: 'verify', member: id('ed') },
    { kind: 'connected', member: id('ann') },
  ] as const)
    t.strictSame(bench.give(input), [], input.kind);
  t.strictSame(bench.until(1000), ['100 ed: me left 0']);
});
