import type { TLSSocket } from 'node:tls';
import type { NodeId } from '../../model/swarm-model.ts';
import { readPeerCertificate } from '../identity/index.ts';
import { discardStream } from '../transport/channel.ts';
import { connectTls, type TlsCredentials } from '../transport/connect.ts';
import type { ControlAddress } from '../wire/model.ts';

const CONNECT_MS_MAX = 3_000;

export interface ManagerConnectionOptions {
  readonly remote: ControlAddress;
  /** Rejects if the certificate at `remote` is another node's. */
  readonly nodeId?: NodeId;
  readonly alpn: string;
  readonly fallbackAlpn?: string | undefined;
  readonly credentials: TlsCredentials;
  readonly signal: AbortSignal;
}

/** A TLS connection from one manager to another. Rejects with the cause. */
export async function connectManager(options: ManagerConnectionOptions): Promise<TLSSocket> {
  const { remote, nodeId, alpn, fallbackAlpn, credentials, signal } = options;
  const timeoutMs = CONNECT_MS_MAX;
  const socket = await connectTls({
    remote,
    alpn,
    fallbackAlpn,
    ...credentials,
    timeoutMs,
    signal,
  });
  if (nodeId === undefined || readPeerCertificate(socket, credentials.caPem)?.nodeId === nodeId)
    return socket;
  discardStream(socket);
  throw new Error(`the node at ${remote.address} is not manager ${nodeId}`);
}
