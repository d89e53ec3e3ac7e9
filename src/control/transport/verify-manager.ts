import type { TLSSocket } from 'node:tls';
import { readPeerCertificate } from './certificates.ts';

/** The manager's certificate is genuine, but has expired by this node's clock. */
export class ManagerExpired extends Error {}

/**
 * Returns why the server of a TLS connection is not accepted as a manager; `undefined` if it is.
 *
 * A certificate that is not valid yet is accepted, as in `authorizePeer`. An expired one is not: it may be that of
 * a former manager. The dates of the root CA do not count, as for any trust anchor (RFC 5280 §6.1.1), nor do those of
 * its cross-signed copies: replacing an expired root CA needs a quorum, and must reach all nodes.
 */
export function verifyManager(socket: TLSSocket, caPem: string): Error | undefined {
  if (socket.authorized) return undefined;
  const code = String(socket.authorizationError);
  // OpenSSL reports only the last of several errors, so signatures and role are verified again.
  const isTimeError = code === 'CERT_NOT_YET_VALID' || code === 'CERT_HAS_EXPIRED';
  const peer = isTimeError ? readPeerCertificate(socket, caPem) : undefined;
  if (peer?.role !== 'manager')
    return Object.assign(
      new Error(`the certificate does not belong to a manager of this swarm (${code})`),
      { code },
    );
  if (Date.now() < peer.expiresAtMs) return undefined;
  const day = (atMs: number) => new Date(atMs).toISOString().slice(0, 10);
  return new ManagerExpired(
    `the manager's certificate has expired: it ends on ${day(peer.expiresAtMs)}, and the clock of this node shows ${day(Date.now())}: a manager renews its certificate by its own clock, so synchronize both clocks with NTP`,
  );
}
