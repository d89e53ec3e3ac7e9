import t from 'tap';
import { sumOf } from '../../../../src/base/collections.ts';
import { Group, raftId } from '../group.ts';

/** A group that has been idle for long enough to rest. Its first member leads; the ids seed the timeouts. */
function idle(mayRest = true, ids = [1, 2, 3]): Group {
  const group = new Group(ids);
  for (const id of ids) group.step(id, { kind: 'may_rest', on: mayRest });
  group.elect(ids[0] as number);
  group.run(2_500);
  return group;
}

/** Counts the normal and the resting heartbeats that member 2 receives in the next second. */
function countHeartbeats(group: Group): number[] {
  const kinds: string[] = [];
  group.member(2).onInput = (input) => {
    if (input.kind === 'message') kinds.push(input.message.kind);
  };
  group.run(1_000);
  return ['heartbeat', 'rest_heartbeat'].map((kind) => kinds.filter((one) => one === kind).length);
}

t.test('an idle leader rests only if all members support it', async (t) => {
  t.strictSame(countHeartbeats(idle(true)), [0, 4]);
  t.strictSame(countHeartbeats(idle(false)), [10, 0]);
});

const disturbances: Record<string, (group: Group) => void> = {
  'a write': (group) => group.propose(1, 'x'),
  'a read': (group) => {
    group.step(3, { kind: 'read', request: 1 });
    group.settle();
  },
  'a lost heartbeat': (group) => {
    group.isolated.add(3);
    group.run(250);
    group.isolated.clear();
    group.run(250);
  },
};
for (const [name, disturb] of Object.entries(disturbances))
  t.test(`${name} interrupts the rest`, async (t) => {
    const group = idle();
    disturb(group);
    t.strictSame(countHeartbeats(group), [10, 0]);
    group.run(1_500);
    t.strictSame(countHeartbeats(group), [0, 4]);
  });

t.test('a leader with a distant follower does not rest', async (t) => {
  const group = idle(false);
  group.step(1, { kind: 'may_rest', on: true });
  const kinds = new Set<string>();
  for (let round = 0; round < 50; round++) {
    group.tick(round === 0 ? 140 : 100);
    for (const { kind } of group.network) kinds.add(kind);
    group.settle();
  }
  t.strictSame([...kinds], ['heartbeat']);
});

t.test('followers campaign immediately when the process of a resting leader ends', async (t) => {
  const group = idle();
  group.crash(1);
  for (const id of [2, 3]) group.step(id, { kind: 'peer_gone', peer: raftId(1) });
  group.run(130);
  t.ok([2, 3].some((id) => group.raft(id).status().role === 'leader'));
});

/** Isolates the leader at various moments between heartbeats. Returns the times until each reaction. */
function measureIsolation(mayRest: boolean, size: number) {
  const times = { campaign: [] as number[], stepDown: [] as number[], inactive: [] as number[] };
  for (let seed = 0; seed < 100; seed++) {
    const ids = Array.from({ length: size }, (_, n) => 10 * seed + n + 1);
    const [leader = 0, ...followers] = ids;
    const group = idle(mayRest, ids);
    group.run(5 * seed);
    group.isolated.add(leader);
    const startMs = group.nowMs;
    const deadlines = followers.map((id) => group.raft(id).nextDeadlineMs() ?? 0);
    times.campaign.push(Math.min(...deadlines) - startMs);
    while (
      group
        .raft(leader)
        .followers()
        .some(({ active }) => active)
    )
      group.run(10);
    times.inactive.push(group.nowMs - startMs);
    while (group.raft(leader).status().role === 'leader') group.run(10);
    times.stepDown.push(group.nowMs - startMs);
  }
  return times;
}

for (const size of [3, 5])
  t.test(`${size} members: resting keeps the time to detect a silent leader`, async (t) => {
    const [busy, resting] = [measureIsolation(false, size), measureIsolation(true, size)];
    for (const [reaction, times] of Object.entries(resting)) {
      const [minMs, maxMs] = [Math.min(...times), Math.max(...times)];
      t.ok(minMs >= 400 && maxMs <= 900, `${reaction} after ${minMs} to ${maxMs} ms`);
    }
    const meanOf = ({ campaign }: typeof busy) => sumOf(campaign, (ms) => ms) / campaign.length;
    t.ok(meanOf(resting) < 1.1 * meanOf(busy), `mean: ${meanOf(resting)} and ${meanOf(busy)} ms`);
  });
