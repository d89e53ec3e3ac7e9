import { existsSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { formatHostPort } from '../../base/host-port.ts';
import { dialOutbound, startTls } from '../../base/io/dial-outbound.ts';
import { readPem } from '../../base/io/read-pem.ts';
import { findProxy } from '../../base/proxy-variables.ts';
import type { AgentEndpoint } from './address.ts';

const KEEP_ALIVE_MS = 10_000;

/** Returns a connection that can be half-closed. Only one with TLS uses the proxy, which could otherwise read it. */
export async function openTcpConnection(
  { host: address, port, tls }: Extract<AgentEndpoint, { kind: 'tcp' }>,
  timeoutMs: number,
): Promise<Socket> {
  const remote = { address, port };
  const proxy = tls && findProxy(new URL(`https://${formatHostPort(remote)}`), process.env);
  const read = (file: string) => {
    const path = join(tls?.folder ?? '', file);
    return existsSync(path) ? readPem(path) : undefined;
  };
  const options = tls && {
    ca: read('ca.pem'),
    cert: read('cert.pem'),
    key: read('key.pem'),
    rejectUnauthorized: tls.verifies,
  };
  const limit = new AbortController();
  const timer = setTimeout(
    () => limit.abort(new DOMException('timed out', 'TimeoutError')),
    timeoutMs,
  );
  try {
    const socket = await dialOutbound(remote, proxy, limit.signal);
    // A TLS socket inherits this setting.
    socket.setKeepAlive(true, KEEP_ALIVE_MS).allowHalfOpen = true;
    return options ? await startTls(socket, remote, options, limit.signal) : socket;
  } finally {
    clearTimeout(timer);
  }
}
