import { discardStream } from '../../transport/channel.ts';
import { type ConnectOptions, connectTls } from '../../transport/connect.ts';
import { ManagerExpired } from '../../transport/verify-manager.ts';
import { ALPN_CA } from '../../wire/protocol.ts';
import { parseJoinToken } from '../wire/token.ts';
import { fetchRoot } from './ca-client.ts';

/** What identifies the swarm's managers: its root CAs, or before the join a token, which is never sent. */
export type ManagerTrust = { readonly caPem: string } | { readonly token: string };

/** Resolves if a manager of the swarm responds, even one whose certificate has expired by this node's clock. */
export async function authenticateManager(
  options: Omit<ConnectOptions, 'alpn'>,
  trust: ManagerTrust,
): Promise<void> {
  const common = { ...options, alpn: ALPN_CA };
  const { caPem } =
    'caPem' in trust ? trust : await fetchRoot(common, parseJoinToken(trust.token)?.caDigest ?? '');
  try {
    discardStream(await connectTls({ ...common, caPem }));
  } catch (error) {
    if (!(error instanceof ManagerExpired)) throw error;
  }
}
