import t from 'tap';
import { Group } from '../group.ts';

/** An entry counts as 100 bytes, so the tail has 10 to 20 of them. */
function elected(): Group {
  const group = new Group([1, 2, 3], { config: { tailBytes: 1_000 } });
  group.elect(1);
  return group;
}

function write(group: Group, count: number): void {
  for (let n = 0; n < count; n++) {
    group.propose(1, 'x'.repeat(36));
    group.settle();
  }
}

function countInMemory(group: Group, id: number): number {
  const raft = group.raft(id);
  let count = 0;
  while (raft.termAt(raft.lastIndex - count - 1) !== undefined) count++;
  return count;
}

t.test('every member keeps a bounded tail of the log in memory', async (t) => {
  const group = elected();
  for (let round = 0; round < 10; round++) {
    write(group, 13);
    const counts = [1, 2, 3].map((id) => countInMemory(group, id));
    t.ok(
      counts.every((count) => count >= 10 && count <= 20),
      `${counts}`,
    );
  }
});

t.test('a leader keeps the entries that a follower lacks, until it has them', async (t) => {
  const group = elected();
  group.crash(3);
  write(group, 100);
  t.equal(countInMemory(group, 1), 100);
  group.restart(3);
  group.run(300);
  t.equal(group.commandsOf(3).length, 100);
  t.strictSame(group.member(1).snapshotsWanted, []);
  write(group, 1);
  t.ok(countInMemory(group, 1) <= 20);
});

for (const [lag, wanted] of [
  [9, []],
  [30, [3]],
] as const)
  t.test(`a new leader sends ${wanted.length} snapshots for a lag of ${lag} entries`, async (t) => {
    const group = elected();
    write(group, 50);
    group.crash(3);
    write(group, lag);
    group.crash(1);
    group.restart(3);
    group.run(3_000);
    t.equal(group.raft(2).status().role, 'leader');
    t.strictSame(group.member(2).snapshotsWanted, wanted);
  });
