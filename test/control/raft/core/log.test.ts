import t from 'tap';
import { bytesOf, type LogPosition, RaftLog } from '../../../../src/control/raft/core/log.ts';
import type { LogEntry } from '../../../../src/control/raft/core/types.ts';

/** A log with entries of these terms after `base`. */
function logAfter(base: LogPosition, ...terms: readonly number[]): RaftLog {
  const entries = terms.map((term, i) => entry(base.index + 1 + i, term));
  return new RaftLog(base, entries);
}

const entry = (index: number, term: number, size = 0): LogEntry => ({
  index,
  term,
  kind: 'command',
  data: Buffer.alloc(size),
});

const START = { index: 0, term: 0 };
const COMPACTED = { index: 10, term: 3 };
const indexes = (entries: readonly LogEntry[]) => entries.map(({ index }) => index);

t.test('terms are known from the base to the last entry', async (t) => {
  const log = logAfter(COMPACTED, 3, 5);
  t.equal(log.lastIndex, 12);
  t.equal(log.lastTerm, 5);
  const terms = [9, 10, 11, 12, 13].map((index) => log.termAt(index));
  t.strictSame(terms, [undefined, 3, 3, 5, undefined]);
  t.ok(log.has({ index: 12, term: 5 }));
  t.notOk(log.has({ index: 12, term: 4 }));
  t.notOk(log.has({ index: 13, term: 5 }));
  const empty = logAfter(COMPACTED);
  t.strictSame([empty.lastIndex, empty.lastTerm], [10, 3], 'an empty log ends at its base');
});

t.test('a slice must be within the log, unless it is empty', async (t) => {
  const log = logAfter(COMPACTED, 3, 3, 4);
  t.strictSame(indexes(log.slice(11, 12)), [11, 12]);
  t.strictSame(indexes(log.slice(14, 13)), []);
  t.strictSame(indexes(log.slice(2, 1)), []);
  t.throws(() => log.slice(10, 12));
  t.throws(() => log.slice(12, 14));
});

t.test('a batch is limited in bytes, but contains at least one entry', async (t) => {
  const log = new RaftLog(START, [entry(1, 1, 100), entry(2, 1, 100), entry(3, 1, 100)]);
  const each = bytesOf(Buffer.alloc(100));
  const cases: readonly (readonly [bytesMax: number, number[]])[] = [
    [1, [1]],
    [each, [1]],
    [2 * each - 1, [1]],
    [2 * each, [1, 2]],
    [99 * each, [1, 2, 3]],
  ];
  for (const [bytesMax, want] of cases)
    t.strictSame(indexes(log.batch(1, bytesMax)), want, `${bytesMax} bytes`);
  t.strictSame(indexes(log.batch(4, 999)), [], 'empty at the end of the log');
  t.ok(each > 100, 'entries have an overhead');
});

t.test('appended entries must be contiguous with non-decreasing terms', async (t) => {
  const log = logAfter(START, 1, 2);
  t.throws(() => log.append(entry(4, 2)), { message: 'entries are contiguous' });
  t.throws(() => log.append(entry(2, 2)));
  t.throws(() => log.append(entry(3, 1)), { message: 'terms never decrease' });
  log.append(entry(3, 2));
  t.equal(log.lastIndex, 3);
});

t.test('truncating, compacting and resetting', async (t) => {
  const log = logAfter(START, 1, 1, 2, 2, 3);
  log.truncateFrom(5);
  t.strictSame([log.lastIndex, log.lastTerm], [4, 2]);
  log.truncateFrom(9);
  t.equal(log.lastIndex, 4, 'truncating beyond the end has no effect');
  log.compactTo(3);
  t.strictSame(log.base, { index: 3, term: 2 });
  t.strictSame(indexes(log.slice(4, 4)), [4]);
  t.throws(() => log.truncateFrom(3), { message: 'compacted entries are committed' });
  t.throws(() => log.compactTo(9));
  log.compactTo(4);
  t.strictSame([log.lastIndex, log.lastTerm], [4, 2]);
  log.reset({ index: 40, term: 7 });
  t.strictSame([log.lastIndex, log.lastTerm, log.termAt(4)], [40, 7, undefined]);
});

t.test('up-to-date logs are compared by last term, then by length', async (t) => {
  const log = logAfter(START, 1, 2, 2);
  const cases: readonly (readonly [LogPosition, boolean])[] = [
    [{ index: 3, term: 2 }, true],
    [{ index: 4, term: 2 }, true],
    [{ index: 2, term: 2 }, false],
    [{ index: 1, term: 3 }, true],
    [{ index: 9, term: 1 }, false],
  ];
  for (const [place, want] of cases)
    t.equal(log.isUpToDate(place), want, `${place.index}@${place.term}`);
});

t.test('finds the last position that may match, by term', async (t) => {
  const log = logAfter(COMPACTED, 3, 3, 5, 5, 5);
  const cases: readonly (readonly [string, LogPosition, LogPosition])[] = [
    ['itself', { index: 14, term: 5 }, { index: 14, term: 5 }],
    ['before a later term', { index: 14, term: 4 }, { index: 12, term: 3 }],
    ['not beyond the limit', { index: 12, term: 9 }, { index: 12, term: 3 }],
    ['not beyond the end', { index: 99, term: 9 }, { index: 15, term: 5 }],
    ['at the base', { index: 14, term: 2 }, { index: 10, term: 0 }],
    ['the term is unknown before the base', { index: 4, term: 9 }, { index: 4, term: 0 }],
  ];
  for (const [name, limit, want] of cases) t.strictSame(log.findConflictByTerm(limit), want, name);
});

t.test('finds the first new entry after a common position', async (t) => {
  const log = logAfter(START, 1, 1, 2);
  const first = (...entries: LogEntry[]) => log.firstNew(entries)?.index;
  t.equal(first(entry(2, 1), entry(3, 2)), undefined);
  t.equal(first(entry(2, 1), entry(3, 3)), 3);
  t.equal(first(entry(3, 2), entry(4, 2)), 4);
  t.equal(first(), undefined);
});

t.test('thesis 5.1: indexes keep their meaning after a compaction', async (t) => {
  const log = logAfter(COMPACTED, 3, 3, 4);
  log.truncateFrom(13);
  t.strictSame(indexes(log.batch(11, 1_000)), [11, 12]);
  t.throws(() => log.batch(10, 1_000), { name: 'AssertionFailed' }, 'a compacted entry');
});
