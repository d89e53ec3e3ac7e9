import { isIP, type Socket } from 'node:net';
import { dialPeer } from '../../base/io/dial-peer.ts';
import type { ConnectResult } from '../core/probe.ts';
import type { MemberEndpoint } from '../wire/endpoint.ts';

/** First message of both sides of a libp2p connection: receiving it proves that the process runs. */
const GREETING = Buffer.from('\x13/multistream/1.0.0\n', 'latin1');

/**
 * Probes a member over TCP: connects, sends the libp2p greeting and waits for the reply.
 *
 * @param localAddress Source address; chosen by the system if it is a wildcard.
 * @param done Called exactly once, asynchronously.
 * @param subject A probe of the host ends with the handshake.
 */
export function probeTcp(
  endpoint: MemberEndpoint,
  timeoutMs: number,
  localAddress: string,
  done: (result: ConnectResult) => void,
  subject: 'process' | 'host' = 'process',
): void {
  const family = isIP(endpoint.address);
  const isWildcard = localAddress === '0.0.0.0' || localAddress === '::';
  const source = !isWildcard && isIP(localAddress) === family ? localAddress : undefined;
  const dial = new AbortController();
  let socket: Socket | undefined;
  let isDone = false;
  const finish = (result: ConnectResult): void => {
    if (isDone) return;
    isDone = true;
    clearTimeout(timer);
    dial.abort();
    socket?.destroy();
    done(result);
  };
  // After a pause of this process the timer runs first, while the kernel may have connected long ago.
  const expire = () => finish(socket ? 'connected' : 'timeout');
  const timer = setTimeout(() => setImmediate(expire), timeoutMs);
  dialPeer(endpoint, { signal: dial.signal, localAddress: source }).then(
    (connected) => {
      socket = connected.on('data', () => finish('answered')).on('close', expire);
      if (subject === 'host') finish('connected');
      else socket.write(GREETING);
    },
    // A reset comes from a host without a listener on the port. Other errors prove nothing about the process.
    ({ code }: NodeJS.ErrnoException) =>
      finish(code === 'ECONNREFUSED' || code === 'ECONNRESET' ? 'refused' : 'timeout'),
  );
}
