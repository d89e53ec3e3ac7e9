/** Section numbers refer to Ongaro's thesis: 3.8 is about persisted state, and 5.1 about snapshots. */
import t from 'tap';
import type { HardState, LogEntry } from '../../../../src/control/raft/core/types.ts';
import {
  isSelfContained,
  NO_SNAPSHOT,
  type RecoveredSegment,
  recover,
} from '../../../../src/control/raft/core/wal-recovery.ts';
import type { WalHead, WalRecord } from '../../../../src/control/raft/wire/wal-record.ts';
import { membersOf, raftId } from '../group.ts';

const USED_BYTES = 900;
const snapshotAt = (index: number, term: number) => ({ index, term, members: membersOf([1, 2]) });
const FOUNDED = snapshotAt(0, 0);

const stateOf = (term: number, commitIndex: number, vote = 2): HardState => ({
  term,
  vote: raftId(vote),
  commitIndex,
});
const entriesFrom = (first: number, ...terms: number[]): LogEntry[] =>
  terms.map((term, i) => ({ index: first + i, term, kind: 'noop', data: new Uint8Array() }));

const appended = (first: number, ...terms: number[]): WalRecord => ({
  kind: 'entries',
  entries: entriesFrom(first, ...terms),
});
const saved = (hardState: HardState): WalRecord => ({ kind: 'hard_state', hardState });

const headOf = (more: Partial<WalHead>): WalHead => ({
  isReset: false,
  lastIndex: 0,
  lastTerm: 0,
  hardState: stateOf(1, 0),
  base: FOUNDED,
  ...more,
});
const resetTo = (index: number, term: number) => ({
  isReset: true,
  lastIndex: index,
  lastTerm: term,
  hardState: stateOf(term, index),
  base: snapshotAt(index, term),
});

/** The segment continues the one with the previous number. Its records are at the offsets 100, 200 and so on. */
const segment = (
  sequence: number,
  head: Partial<WalHead>,
  ...records: WalRecord[]
): RecoveredSegment => ({
  file: `${sequence}.wal`,
  sequence,
  head: headOf(head),
  records: records.map((record, i) => ({ offsetBytes: 100 * (i + 1), record })),
  link: sequence - 1,
  endCrc: sequence,
  usedBytes: USED_BYTES,
  end: { kind: 'clean' },
});

function restartFrom(...input: Parameters<typeof recover>) {
  const recovery = recover(...input);
  if (recovery.kind === 'refused') throw new Error(recovery.reason);
  return recovery;
}

const refusal = (file: string, offsetBytes: number, reason: string) => ({
  kind: 'refused',
  file,
  offsetBytes,
  reason,
});

t.test('3.8: term, vote and log survive a restart, with the founding members', async (t) => {
  const hardState = stateOf(2, 3);
  const segments = [
    segment(1, {}, appended(1, 1, 1), saved(stateOf(1, 1))),
    segment(2, { lastIndex: 2, lastTerm: 1 }, saved(hardState), appended(3), appended(3, 2)),
  ];
  t.strictSame(recover(segments, NO_SNAPSHOT), {
    kind: 'restart',
    restart: { hardState, snapshot: FOUNDED, entries: entriesFrom(1, 1, 1, 2) },
    state: { hardState, base: FOUNDED, lastIndex: 3, lastTerm: 2 },
    isReset: false,
    torn: undefined,
  });
});

t.test('3.5: a rewritten entry replaces the old one and all that follow it', async (t) => {
  const after = (record: WalRecord) =>
    restartFrom([segment(1, {}, appended(1, 1, 1, 1), record)], NO_SNAPSHOT).restart.entries;
  t.strictSame(after(appended(2, 2)), entriesFrom(1, 1, 2));
  t.strictSame(after(appended(1, 2)), entriesFrom(1, 2));
});

t.test('3.5: a rewrite may begin in a segment that the snapshot has made obsolete', async (t) => {
  const head = { lastIndex: 5, lastTerm: 1, hardState: stateOf(2, 0) };
  for (const rewrite of [appended(5, 2, 2), appended(3, 2, 2, 2, 2)]) {
    const segments = [segment(4, head, appended(6, 1, 1, 1), rewrite)];
    t.strictSame(restartFrom(segments, snapshotAt(5, 2)).restart.entries, entriesFrom(6, 2));
  }
});

t.test('3.8: a torn write is repaired only at the end of the last segment', async (t) => {
  const [first, last] = [segment(1, {}, appended(1, 1)), segment(2, { lastIndex: 1, lastTerm: 1 })];
  const ending = (one: RecoveredSegment, kind: 'torn' | 'damaged') => ({
    ...one,
    end: { kind, offsetBytes: 700 },
  });
  const { torn, restart } = restartFrom([first, ending(last, 'torn')], NO_SNAPSHOT);
  t.strictSame([torn, restart.entries], [{ file: '2.wal', offsetBytes: 700 }, entriesFrom(1, 1)]);
  t.strictSame(
    recover([ending(first, 'torn'), last], NO_SNAPSHOT),
    refusal('1.wal', 700, 'the log is damaged'),
  );
  t.strictSame(
    recover([first, ending(last, 'damaged')], NO_SNAPSHOT),
    refusal('2.wal', 700, 'the log is damaged'),
  );
});

t.test('3.8: a log that may have lost acknowledged state is refused', async (t) => {
  const first = segment(1, {}, appended(1, 1, 1));
  const next = { lastIndex: 2, lastTerm: 1 };
  for (const [segments, file, offsetBytes, reason] of [
    [[], '', 0, 'the log is missing'],
    [[segment(2, next)], '2.wal', 0, 'the log before entry 3 is missing'],
    [[first, segment(3, next)], '3.wal', 0, 'segment 2 of the log is missing'],
    [
      [first, { ...segment(2, next), link: 99 }],
      '1.wal',
      USED_BYTES,
      'the end of the segment is missing',
    ],
    [[first, segment(2, next, appended(4, 1))], '2.wal', 100, 'entries 3 to 3 are missing'],
    [
      [first, segment(2, next, saved(stateOf(1, 3)))],
      '2.wal',
      USED_BYTES,
      'committed entries are missing',
    ],
    [[segment(2, resetTo(1, 1))], '2.wal', 0, 'the snapshot at the start of the log is missing'],
  ] as const)
    t.strictSame(recover(segments, NO_SNAPSHOT), refusal(file, offsetBytes, reason), reason);
});

t.test('5.1: older segments are needed until a snapshot covers them', async (t) => {
  const snapshot = snapshotAt(5, 1);
  t.ok(isSelfContained(headOf({ lastIndex: 5 }), snapshot));
  t.notOk(isSelfContained(headOf({ lastIndex: 6 }), snapshot));
  t.ok(isSelfContained(headOf(resetTo(6, 1)), snapshot), 'or the log was reset');
});

t.test('5.1: a snapshot of a prefix of the log keeps the entries after it', async (t) => {
  const head = { lastIndex: 2, lastTerm: 1, hardState: stateOf(3, 2) };
  const segments = [segment(2, head, appended(3, 2, 3))];
  for (const [snapshot, entries] of [
    [snapshotAt(2, 1), entriesFrom(3, 2, 3)],
    [snapshotAt(3, 2), entriesFrom(4, 3)],
    [snapshotAt(4, 3), []],
  ] as const) {
    const hardState = stateOf(3, snapshot.index);
    t.strictSame(recover(segments, snapshot), {
      kind: 'restart',
      restart: { hardState, snapshot, entries },
      state: { hardState, base: FOUNDED, lastIndex: 4, lastTerm: 3 },
      isReset: false,
      torn: undefined,
    });
  }
});

t.test('5.1: a log that ends before the snapshot or conflicts with it is discarded', async (t) => {
  const segments = [segment(1, {}, appended(1, 1, 1, 1), saved(stateOf(2, 1)))];
  for (const [what, snapshot, hardState] of [
    ['the vote of the same term stays', snapshotAt(2, 2), stateOf(2, 2)],
    ['a newer term has no vote', snapshotAt(9, 3), stateOf(3, 9, 0)],
  ] as const)
    t.strictSame(
      recover(segments, snapshot),
      {
        kind: 'restart',
        restart: { hardState, snapshot, entries: [] },
        state: { hardState, base: snapshot, lastIndex: snapshot.index, lastTerm: snapshot.term },
        isReset: true,
        torn: undefined,
      },
      what,
    );
});

t.test('3.6: a snapshot that contradicts a committed entry is refused', async (t) => {
  const segments = [segment(1, {}, appended(1, 1, 1, 1), saved(stateOf(2, 2)))];
  t.strictSame(
    recover(segments, snapshotAt(2, 2)),
    refusal('1.wal', 0, 'committed entries contradict the snapshot'),
  );
});

t.test('5.1: an installed snapshot voids the segments before it', async (t) => {
  const segments = [segment(1, {}, appended(1, 1, 1, 1)), segment(2, resetTo(8, 2))];
  const snapshot = snapshotAt(8, 2);
  const hardState = stateOf(2, 8);
  const { restart, state, isReset } = restartFrom(segments, snapshot);
  t.strictSame(restart, { hardState, snapshot, entries: [] });
  t.strictSame(state, { hardState, base: snapshot, lastIndex: 8, lastTerm: 2 });
  t.notOk(isReset, 'the log need not be reset again');
});
