import t from 'tap';
import { type RaftConfig, raftConfig } from '../../../../src/control/raft/core/config.ts';
import { raftId } from '../group.ts';

t.test('the defaults are valid, and each can be overridden', async (t) => {
  const config = raftConfig({ id: raftId(1), seed: 1 });
  t.match(config, { electionTimeoutMs: 500, heartbeatMs: 100 });
  t.equal(raftConfig({ id: raftId(1), seed: 1, heartbeatMs: 50 }).heartbeatMs, 50);
});

t.test('an invalid configuration is an assertion failure', async (t) => {
  const wrong: readonly Partial<RaftConfig>[] = [
    { id: raftId(0) },
    { id: raftId(2 ** 48) },
    { heartbeatMs: 0 },
    { electionTimeoutMs: 150 },
    { appendBytesMax: 0 },
    { inflightMessagesMax: 0 },
    { inflightBytesMax: 0 },
    { uncommittedBytesMax: 0 },
    { tailBytes: 0 },
    { learnerLagMax: -1 },
  ];
  for (const part of wrong)
    t.throws(
      () => raftConfig({ id: raftId(1), seed: 1, ...part }),
      { name: 'AssertionFailed' },
      JSON.stringify(part),
    );
});

t.test('the smallest valid values are accepted', async (t) => {
  const least = { heartbeatMs: 1, electionTimeoutMs: 2, learnerLagMax: 0 };
  t.has(raftConfig({ id: raftId(1), seed: 1, ...least }), least);
});
