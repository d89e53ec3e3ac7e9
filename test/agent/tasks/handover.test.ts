import t from 'tap';
import { awaitHandover } from '../../../src/agent/tasks/handover.ts';
import { taskObject } from '../../support/tasks.ts';

const task = taskObject({ networks: [{ networkId: 'n', attachmentId: 'a' }] as never });

// Each condition holds until the given time.
for (const [name, predecessorMs, lostPeerMs, awaitedMs, expected] of [
  ['no predecessor', 0, Infinity, Infinity, { rounds: 0, nowMs: 0 }],
  ['all nodes respond', Infinity, 0, 0, { rounds: 1, nowMs: 0 }],
  ['a peer is silent for a moment', Infinity, 400, 0, { rounds: 1, nowMs: 400 }],
  ['the leader does not wait for a lost peer', Infinity, Infinity, 0, { rounds: 1, nowMs: 6000 }],
  ['the leader waits', Infinity, 0, 40_000, { rounds: 1, nowMs: 40_000 }],
  ['the predecessor ends during the wait', 9000, 0, Infinity, { rounds: 1, nowMs: 9000 }],
] as const)
  t.test(name, async (t) => {
    const seen = { rounds: 0, nowMs: 0 };
    await awaitHandover(task, new AbortController().signal, {
      acknowledgements: {
        published: async () => ++seen.rounds > 0,
        hasLostPeer: () => seen.nowMs < lostPeerMs,
      },
      topicOf: (networkId) => networkId,
      hasPredecessor: () => seen.nowMs < predecessorMs,
      awaitsNodes: () => seen.nowMs < awaitedMs,
      pause: async (ms) => {
        seen.nowMs += ms;
      },
    });
    t.strictSame(seen, expected);
  });
