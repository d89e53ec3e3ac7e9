import t from 'tap';
import { APPEND_DELAY_MS, SendBatcher } from '../../../../src/control/raft/core/send-batcher.ts';
import type { RaftId, RaftMessage } from '../../../../src/control/raft/core/types.ts';

const LEADER = 1 as RaftId;
const CURRENT = 2 as RaftId;
const TRAILING = 3 as RaftId;

const notice = (to: RaftId, index: number) =>
  ({
    kind: 'append',
    from: LEADER,
    to,
    term: 1,
    prevIndex: index,
    prevTerm: 1,
    commitIndex: index,
    entries: [],
  }) as const;

const entry = (to: RaftId, index: number) =>
  ({
    ...notice(to, index - 1),
    entries: [{ index, term: 1, kind: 'command', data: new Uint8Array(1) }],
  }) as const;

/** Adds the messages 1 ms apart, starting at time 0. */
function batch(...messages: RaftMessage[]) {
  const sent: RaftMessage[] = [];
  const batcher = new SendBatcher(
    (id) => id === TRAILING,
    (message) => sent.push(message),
  );
  for (const [nowMs, message] of messages.entries()) batcher.add(message, nowMs);
  return { batcher, sent };
}

t.test(
  'an entry for the quorum is sent immediately, and replaces the commit notification',
  async (t) => {
    const { batcher, sent } = batch(notice(CURRENT, 1), entry(CURRENT, 2));
    t.strictSame(sent, [entry(CURRENT, 2)]);
    t.equal(batcher.isEmpty, true);
  },
);

t.test('each peer has its own deadline, which later appends do not extend', async (t) => {
  const { batcher, sent } = batch(
    notice(TRAILING, 0),
    notice(CURRENT, 1),
    entry(TRAILING, 1),
    entry(TRAILING, 2),
  );
  batcher.release(APPEND_DELAY_MS - 1);
  t.strictSame(sent, []);
  batcher.release(APPEND_DELAY_MS);
  t.strictSame(sent.splice(0), [entry(TRAILING, 1), entry(TRAILING, 2)]);
  t.equal(batcher.isEmpty, false);
  batcher.release();
  t.strictSame(sent, [notice(CURRENT, 1)]);
});

t.test('sends everything immediately and in order for', async (t) => {
  const cases: Record<string, RaftMessage[]> = {
    'an isolated write': [entry(TRAILING, 1)],
    'a catch-up': [notice(TRAILING, 9), { ...entry(TRAILING, 2), commitIndex: 9 }],
    'a leadership transfer': [
      notice(TRAILING, 1),
      { kind: 'timeout_now', from: LEADER, to: CURRENT, term: 1 },
    ],
    'an append at another position': [notice(CURRENT, 5), entry(CURRENT, 2)],
    'an append in another term': [notice(CURRENT, 1), { ...entry(CURRENT, 2), term: 2 }],
  };
  for (const [name, messages] of Object.entries(cases))
    t.strictSame(batch(...messages).sent, messages, name);
});
