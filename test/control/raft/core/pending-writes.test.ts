import t from 'tap';
import { RaftLog } from '../../../../src/control/raft/core/log.ts';
import { PendingWrites } from '../../../../src/control/raft/core/pending-writes.ts';
import type {
  HardState,
  LogEntry,
  RaftMessage,
  RaftPersist,
} from '../../../../src/control/raft/core/types.ts';
import { membersOf, raftId } from '../group.ts';

const START: HardState = { term: 1, vote: 0, commitIndex: 0 };
const reply: RaftMessage = {
  kind: 'vote_reply',
  from: raftId(1),
  to: raftId(2),
  term: 2,
  granted: true,
};
const entry = (index: number, term: number): LogEntry => ({
  index,
  term,
  kind: 'command',
  data: Buffer.of(index, term),
});
const place = ({ index, term }: LogEntry) => `${index}@${term}`;

function fixture(...entries: readonly LogEntry[]) {
  const log = new RaftLog({ index: 0, term: 0 }, entries);
  const writes = new PendingWrites(START, log.lastIndex);
  const take = (state = START): RaftPersist => {
    const write = writes.take(log, state);
    if ('sendNow' in write) throw new Error('expected a write');
    return write;
  };
  const replaceFrom = (index: number, ...fresh: readonly LogEntry[]) => {
    log.truncateFrom(index);
    writes.truncateFrom(index);
    for (const each of fresh) log.append(each);
  };
  return { log, writes, take, replaceFrom };
}

t.test('each entry is written once, and stable when its write completes', async (t) => {
  const { log, writes, take } = fixture(entry(1, 1));
  t.equal(writes.stableIndex, 1, 'the stored log is stable');
  log.append(entry(2, 1));
  const first = take();
  log.append(entry(3, 1));
  const second = take();
  t.strictSame(first.entries.map(place), ['2@1']);
  t.strictSame(second.entries.map(place), ['3@1']);
  t.strictSame(writes.take(log, START), { sendNow: [] });
  writes.persisted(first.persistId);
  t.equal(writes.stableIndex, 2);
  writes.persisted(second.persistId);
  t.equal(writes.stableIndex, 3);
});

t.test('completing a write completes all earlier ones', async (t) => {
  const { log, writes, take } = fixture();
  log.append(entry(1, 1));
  take();
  log.append(entry(2, 1));
  writes.persisted(take().persistId);
  t.equal(writes.stableIndex, 2);
});

t.test('a write in flight makes no truncated entry stable', async (t) => {
  const { log, writes, take, replaceFrom } = fixture(entry(1, 1));
  log.append(entry(2, 1));
  const first = take();
  replaceFrom(2, entry(2, 3));
  const second = take();
  // Another leader appends the same entry again.
  replaceFrom(2, entry(2, 1));
  const third = take();

  writes.persisted(first.persistId);
  t.equal(writes.stableIndex, 1, 'the second write will still truncate the first');
  writes.persisted(second.persistId);
  t.equal(writes.stableIndex, 1);
  writes.persisted(third.persistId);
  t.equal(writes.stableIndex, 2);
});

t.test('a truncated stable entry is written again', async (t) => {
  const { writes, take, replaceFrom } = fixture(entry(1, 1), entry(2, 1), entry(3, 1));
  replaceFrom(2, entry(2, 2));
  t.equal(writes.stableIndex, 1);
  t.strictSame(take().entries.map(place), ['2@2']);
});

t.test('a message waits only for pending writes', async (t) => {
  const { log, writes, take } = fixture();
  writes.sendAfter(reply);
  t.strictSame(writes.take(log, START), { sendNow: [reply] }, 'everything is durable already');

  log.append(entry(1, 1));
  const write = take();
  writes.sendAfter(reply);
  const behind = take();
  t.strictSame([behind.entries, behind.hardState, behind.messages], [[], undefined, [reply]]);
  writes.persisted(write.persistId);
  t.equal(writes.stableIndex, 1);
});

t.test('a message waits for the write after it, not for one already submitted', async (t) => {
  const { log, writes, take } = fixture();
  log.append(entry(1, 1));
  const earlier = take();
  writes.sendAfter(reply);
  const later = take({ term: 2, vote: raftId(2), commitIndex: 0 });
  t.strictSame(earlier.messages, [], 'otherwise a vote could be sent before it is durable');
  t.strictSame(later.messages, [reply]);
});

t.test('a new commit index is written along with other changes only', async (t) => {
  const { log, writes, take } = fixture(entry(1, 1));
  const committed = { ...START, commitIndex: 1 };
  t.strictSame(writes.take(log, committed), { sendNow: [] });
  log.append(entry(2, 1));
  t.strictSame(take(committed).hardState, committed);
  log.append(entry(3, 1));
  t.equal(take(committed).hardState, undefined, 'no change');
});

t.test('a vote in the stored term is written', async (t) => {
  const { writes, take } = fixture();
  const voted = { ...START, vote: raftId(3) };
  const write = take(voted);
  t.strictSame(write.hardState, voted);
  writes.persisted(write.persistId);
  t.strictSame(writes.durable, voted);
});

t.test('term and vote are written together, and durable when the write completes', async (t) => {
  const { writes, take } = fixture();
  const voted = { term: 2, vote: raftId(3), commitIndex: 0 };
  const write = take(voted);
  t.strictSame(write.hardState, voted);
  t.strictSame(writes.durable, START);
  writes.persisted(write.persistId);
  t.strictSame(writes.durable, voted);
});

t.test('a snapshot resets the log, and writes in flight have no effect', async (t) => {
  const { log, writes, take } = fixture(entry(1, 1));
  log.append(entry(2, 1));
  log.append(entry(3, 1));
  const before = take();
  const meta = { index: 2, term: 2, members: membersOf([1]) };
  log.reset(meta);
  writes.reset(meta);
  t.equal(writes.stableIndex, 2, 'the snapshot is durable already');
  log.append(entry(3, 2));
  const after = take();
  t.strictSame([after.reset, after.entries.map(place)], [meta, ['3@2']]);
  writes.persisted(before.persistId);
  t.equal(writes.stableIndex, 2);
  writes.persisted(after.persistId);
  t.equal(writes.stableIndex, 3);
});

t.test('thesis 5.1: a reset is written even without entries or a new hard state', async (t) => {
  const { log, writes, take } = fixture();
  const meta = { index: 2, term: 1, members: membersOf([1]) };
  log.reset(meta);
  writes.reset(meta);
  const { reset, hardState, persistId } = take();
  t.strictSame([reset, hardState], [meta, undefined]);
  writes.persisted(persistId);
  t.strictSame(writes.durable, START, 'the stored term and vote stay');
});
