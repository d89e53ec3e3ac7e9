import { ROUND_TRIP_MS_MAX } from '../../../base/io/dial-host.ts';
import { ask, connectTls, type TlsCredentials } from '../../transport/connect.ts';
import type { ControlAddress } from '../../wire/model.ts';
import { ALPN_DISPATCH } from '../../wire/protocol.ts';
import { QUERY_MS_MAX } from '../core/session-timers.ts';
import { parseManagerMessage, type SessionQuery } from '../wire/messages.ts';

/** Delays the start of a node that boots while it is cut off. */
const CONNECT_MS_MAX = 1.25 * ROUND_TRIP_MS_MAX;

/**
 * Asks all managers whether this node has a live session. Call while this agent has none.
 *
 * @returns The address that the session comes from.
 */
export async function findOtherAgent(
  managers: readonly ControlAddress[],
  { keyPem, certPem, caPem }: TlsCredentials,
  origin: SessionQuery['origin'] = 'unknown',
): Promise<string | undefined> {
  const options = { alpn: ALPN_DISPATCH, keyPem, certPem, caPem, timeoutMs: CONNECT_MS_MAX };
  const query: SessionQuery = { kind: 'session_query', request: 0, origin };
  const replies = await Promise.all(
    managers.map((remote) =>
      connectTls({ remote, ...options })
        .then((socket) => ask(socket, query, QUERY_MS_MAX))
        .then(parseManagerMessage, () => undefined),
    ),
  );
  const answers = replies.filter((reply) => reply?.kind === 'session_state');
  return answers.find(({ address }) => address !== undefined)?.address;
}
