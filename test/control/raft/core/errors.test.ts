import t from 'tap';
import {
  closedError,
  corrupt,
  diskFull,
  locked,
  lostError,
  newerSchema,
  RaftError,
  RaftStorageError,
  refusalError,
  timeoutError,
  unknownOutcome,
  wrongKey,
} from '../../../../src/control/raft/core/errors.ts';
import { raftId } from '../group.ts';

t.test('thesis 6.2: a refusal redirects to the leader, unless that is changing', async (t) => {
  const detailOf = (refused: Parameters<typeof refusalError>[0]) =>
    refusalError(refused, raftId(2)).detail;
  t.strictSame(detailOf('not_leader'), { code: 'RAFT_NOT_LEADER', leader: 2 });
  t.strictSame(detailOf('transferring'), { code: 'RAFT_NOT_LEADER', leader: 0 });
  t.strictSame(detailOf('overloaded'), { code: 'RAFT_OVERLOADED' });
  t.strictSame(detailOf('read_only'), { code: 'RAFT_READ_ONLY' });
});

t.test('thesis 4.1: a refused change of members says whether a retry can help', async (t) => {
  for (const [reason, advice] of [
    ['members_busy', /in progress; try again$/],
    ['members_invalid', /check the list of managers/],
    ['learner_behind', /not caught up yet; try again$/],
  ] as const) {
    const { detail, message } = refusalError(reason, raftId(2));
    t.strictSame(detail, { code: 'RAFT_MEMBERS', reason });
    t.match(message, advice);
  }
});

t.test('thesis 6.3: a change that may have been applied differs from a lost one', async (t) => {
  for (const [error, detail, remedy] of [
    [lostError(), { code: 'RAFT_LOST' }, /try again$/],
    [unknownOutcome(), { code: 'RAFT_OUTCOME_UNKNOWN' }, /check whether it was applied$/],
    [timeoutError('a read', 50), { code: 'RAFT_TIMEOUT', waitedMs: 50 }, /^a read .* 50 ms/],
    [closedError(), { code: 'RAFT_CLOSED' }, /use another one$/],
  ] as const) {
    t.ok(error instanceof RaftError);
    t.strictSame(error.detail, detail);
    t.match(error.message, remedy);
  }
});

t.test('a storage error names its file and a remedy', async (t) => {
  const file = 'log/1.wal';
  const damage = 'a gap in log/1.wal at byte 64';
  for (const [error, detail, remedy] of [
    [
      corrupt(file, 64, 'a gap'),
      { code: 'RAFT_STORAGE_CORRUPT', offsetBytes: 64, damage },
      /^a gap in .* let it join again/,
    ],
    [newerSchema(file, 2), { code: 'RAFT_STORAGE_SCHEMA', version: 2 }, /start that version$/],
    [locked(file), { code: 'RAFT_STORAGE_LOCKED' }, /docker swarm unlock/],
    [wrongKey(file, 'invalid key'), { code: 'RAFT_STORAGE_KEY' }, /^invalid key$/],
    [diskFull(file), { code: 'RAFT_STORAGE_FULL' }, /free space/],
  ] as const) {
    t.ok(error instanceof RaftStorageError);
    t.strictSame(error.detail, { ...detail, file });
    t.match(error.message, remedy);
  }
  const cause = new Error('ENOSPC');
  t.equal(diskFull(file, cause).cause, cause);
});
