/**
 * Opens TCP connections to host names, as in Happy Eyeballs (RFC 8305). Every connection to a name starts here.
 *
 * Node's own `autoSelectFamily` closes each attempt when it starts the next. With a short delay, it cannot connect over
 * a slow link if the last address is unusable; with a long one, each connection waits for a black-holed family. Here
 * the earlier attempts stay open, so neither the round trip nor a broken address needs a timeout.
 */
import dns, { type LookupAddress } from 'node:dns';
import { once } from 'node:events';
import { isIP, Socket } from 'node:net';
import { errorCode, errorMessage } from '../error.ts';
import type { HostPort } from '../host-port.ts';
import { abortWith, ScopedAbortController } from './abort-with.ts';
import { untilAborted } from './until-aborted.ts';

/**
 * The slowest link that time limits allow for. A request can take seven round trips: DNS, TCP, a proxy's TLS and its
 * CONNECT, two for TLS 1.2, and the request itself.
 */
export const ROUND_TRIP_MS_MAX = 2_000;
/** The next attempt starts after this delay, or as soon as one fails (RFC 8305 §5). */
const ATTEMPT_DELAY_MS = 250;
const ADDRESSES_MAX = 32;
/** These errors say only that this host lacks the address's family. */
const NO_ROUTE = new Set(['ENETUNREACH', 'EADDRNOTAVAIL', 'EAFNOSUPPORT']);

type DialAddress = (remote: HostPort, signal: AbortSignal) => Promise<Socket>;

/**
 * Connects directly to an address, or to whichever address of a name accepts first.
 *
 * @param signal Cancels the dial, which rejects with its reason. It has no effect on the connected socket.
 */
export async function dialHost(
  remote: HostPort,
  signal: AbortSignal,
  dial: DialAddress = dialAddress,
): Promise<Socket> {
  if (isIP(remote.address) !== 0) return dial(remote, signal);
  const addresses = await untilAborted(resolveName(remote.address), signal);
  using race = new ScopedAbortController();
  abortWith(race, signal);
  const winner = Promise.withResolvers<Socket>();
  const errors: unknown[] = [];
  let timer: NodeJS.Timeout | undefined;
  let started = 0;
  const startNext = () => {
    clearTimeout(timer);
    const address = addresses[started];
    if (address === undefined || race.signal.aborted) return;
    started++;
    timer = setTimeout(startNext, ATTEMPT_DELAY_MS);
    dial({ ...remote, address }, race.signal).then(onConnect, onError);
  };
  const onConnect = (socket: Socket) => {
    if (race.signal.aborted) socket.destroy();
    else winner.resolve(socket);
    race.abort();
  };
  const onError = (error: unknown) => {
    if (errors.push(error) === addresses.length) winner.reject(combineErrors(errors));
    else startNext();
  };
  race.signal.addEventListener('abort', () => {
    clearTimeout(timer);
    winner.reject(race.signal.reason);
  });
  signal.throwIfAborted();
  startNext();
  return await winner.promise;
}

/** Takes the most telling code and message. A refusal shows that the host was reached. */
function combineErrors(errors: readonly unknown[]): Error {
  const cause =
    errors.find((error) => errorCode(error) === 'ECONNREFUSED') ??
    errors.find((error) => !NO_ROUTE.has(errorCode(error))) ??
    errors[0];
  return Object.assign(new AggregateError(errors, errorMessage(cause)), { code: errorCode(cause) });
}

/** Returns a name's addresses with alternating families (RFC 8305 §4), so that a broken family costs one delay. */
async function resolveName(name: string): Promise<string[]> {
  const all = await new Promise<LookupAddress[]>((resolve, reject) =>
    dns.lookup(name, { all: true, hints: dns.ADDRCONFIG }, (error, found) =>
      error ? reject(error) : resolve(found),
    ),
  );
  const preferred = all.filter(({ family }) => family === all[0]?.family);
  const others = all.filter(({ family }) => family !== all[0]?.family);
  const ordered = all.flatMap((_, index) => [preferred[index] ?? [], others[index] ?? []].flat());
  return [...new Set(ordered.map(({ address }) => address))].slice(0, ADDRESSES_MAX);
}

function dialAddress({ address, port }: HostPort, signal: AbortSignal): Promise<Socket> {
  signal.throwIfAborted();
  return awaitOpen(new Socket().connect({ host: address, port }), 'connect', signal);
}

/** Waits for the event that makes a socket usable. Destroys the socket on an error, or when `signal` aborts first. */
export async function awaitOpen<Opening extends Socket>(
  socket: Opening,
  event: 'connect' | 'secureConnect',
  signal: AbortSignal,
): Promise<Opening> {
  try {
    socket.on('error', () => {});
    await once(socket, event, { signal });
    return socket.setNoDelay();
  } catch (error) {
    socket.destroy();
    signal.throwIfAborted();
    throw error;
  }
}
