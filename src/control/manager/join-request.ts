import { setTimeout as delay } from 'node:timers/promises';
import type { Logger } from '../../base/logger.ts';
import { SwarmError } from '../../model/swarm-error.ts';
import { ALPN_FORWARD, ForwardClient, PROPOSE_MS_MAX } from '../forward/index.ts';
import type { TlsCredentials } from '../transport/connect.ts';
import type { ControlAddress } from '../wire/model.ts';
import { errorOf } from '../wire/refusal.ts';
import { connectManager } from './manager-connection.ts';

/** Time for a new member's log to catch up with the leader's. */
export const JOIN_CATCH_UP_MS_MAX = 30_000;
/** Time for a manager that has accepted the connection: the log catches up, then the node's role is proposed. */
const ANSWER_MS_MAX = JOIN_CATCH_UP_MS_MAX + PROPOSE_MS_MAX + 1_000;
const RETRY_MS = 300;
/** An attempt follows the managers' hints to the leader until it has asked this many. */
const ASKED_MAX = 3;

export interface JoinRequestOptions {
  readonly request: object;
  readonly remotes: () => readonly ControlAddress[];
  readonly credentials: () => TlsCredentials;
  readonly log: Logger;
  readonly signal: AbortSignal;
}

/**
 * Asks the managers in turn to add this node to the raft group, until the leader has done so.
 *
 * @returns The leader's response.
 * @throws SwarmError a refusal; `SWARM_NO_MANAGER` when cancelled.
 */
export async function requestJoin(options: JoinRequestOptions): Promise<unknown> {
  const { remotes, log, signal } = options;
  for (let attempt = 0; !signal.aborted; attempt++) {
    const known = remotes();
    let remote = known[attempt % Math.max(1, known.length)];
    for (let asked = 0; asked < ASKED_MAX && remote !== undefined; asked++) {
      const outcome = await ask(remote, options);
      if (outcome.kind === 'result') return outcome.result;
      if (outcome.kind === 'refused') throw errorOf(outcome.refusal);
      const leader = outcome.kind === 'not_leader' ? outcome.leader?.address : undefined;
      if (leader === undefined && !signal.aborted) {
        const cause = 'reason' in outcome ? outcome.reason : undefined;
        log.warn({ remote, outcome: outcome.kind, cause }, 'joining the managers failed: retrying');
      }
      remote = leader;
    }
    await delay(RETRY_MS, undefined, { signal }).catch(() => {});
  }
  throw joinCancelled();
}

/**
 * Connects only once. The list of addresses includes former managers, and a `ForwardClient` would dial one of them until
 * the request times out.
 */
async function ask(remote: ControlAddress, options: JoinRequestOptions) {
  const { request, log, signal } = options;
  const credentials = options.credentials();
  const socket = await connectManager({ remote, alpn: ALPN_FORWARD, credentials, signal }).catch(
    (error: Error) => error,
  );
  if (socket instanceof Error) return { kind: 'unanswered', reason: socket.message } as const;
  const client = new ForwardClient({ log, dial: () => Promise.resolve(socket) });
  try {
    return await client.call('raft.join', request, { timeoutMs: ANSWER_MS_MAX, signal });
  } finally {
    client.close();
    socket.destroy();
  }
}

export function joinCancelled(): SwarmError {
  return new SwarmError({ code: 'SWARM_NO_MANAGER' }, 'the join was cancelled');
}
