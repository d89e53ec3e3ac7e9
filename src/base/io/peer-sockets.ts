/**
 * Watches all long-lived TCP connections between nodes, on both ends, and closes those whose path is dead or has moved.
 * Their owners then reconnect, as after any other error. See docs/internals/connections.md.
 *
 * TCP keepalive covers only idle connections: with unacknowledged data, Linux retransmits for 15 minutes.
 * TCP_USER_TIMEOUT would bound that, but it also ends a connection whose reader merely keeps its window closed
 * (tcp(7)). So this module polls the kernel's retransmission state instead, which costs no traffic.
 *
 * The state is per thread.
 */
import type { Socket } from 'node:net';
import { isDeepStrictEqual } from 'node:util';
import { dropOldest } from '../collections.ts';
import { Emitter } from '../emitter.ts';
import { plainAddress } from '../ip-address.ts';
import {
  BackoffClock,
  type HostRoute,
  judgePathChange,
  type LocalEnd,
  type PeerPath,
  type PeerSource,
} from '../peer-path.ts';
import { addHousekeeping } from './housekeeping.ts';
import { loadTcpCalls, type TcpCalls } from './tcp-calls.ts';

/** Time in backoff after which a path is dead. Retransmission intervals double, so half of this is always survived. */
const DEAD_MS = 20_000;
/**
 * The limit for the accepting end of a connection that its peer tests only every few minutes. That peer would not
 * notice an earlier close, and may be behind NAT, whereas a retransmission reaches it when its link is back.
 */
export const QUIET_PEER_DEAD_MS = 300_000;
/** Applies after a route change, until the peer has responded. */
const PROBING = { keepAliveMs: 1_000, deadMs: 3_000, durationMsMin: 2_000 };
const DIALLED_ADDRESSES_MAX = 1_024;

/** Returns the source for connections to an IP address, or `undefined` to follow the host's routing. */
export type SourceChooser = (remoteIp: string) => PeerSource | undefined;

export interface HostRouting {
  /** Returns `undefined` for an unreachable or local address. */
  routeTo(remoteIp: string): HostRoute | undefined;
  hasAddress(localIp: string): boolean;
}

export interface PeerTimeouts {
  /** Idle time before TCP keepalive starts. Omitted if the protocol has its own heartbeats. */
  readonly keepAliveMs?: number;
  readonly deadMs?: number;
}

export interface PeerLoss {
  readonly cause: 'dead' | 'moved';
  readonly remoteIp: string;
  readonly localIp: string;
}

interface Watched extends Omit<PeerLoss, 'cause'> {
  readonly direction: LocalEnd['direction'];
  readonly backoff: BackoffClock;
  backoffMs: number;
  path: PeerPath;
  timeouts: PeerTimeouts;
  probedAtMs?: number | undefined;
}

const LOSS_ERRORS = {
  dead: { code: 'ETIMEDOUT', message: 'the peer has stopped acknowledging data' },
  moved: { code: 'ENETRESET', message: 'the route to the peer has changed' },
};

const watched = new Map<Socket, Watched>();
const attempts = new Set<{ remoteIp: string; path: PeerPath; restart(): void }>();
/** The latest path to each dialled address. It shows a change even while the owner has no socket, and waits to retry. */
const dialled = new Map<string, PeerPath>();
const pathChanged = new Emitter();
const lost = new Emitter<[PeerLoss]>();
let chooser: SourceChooser | undefined;
let routing: HostRouting | undefined;
let stopPolling: (() => void) | undefined;

/** Called when the path to some peer has changed, so that owners can skip their retry backoff. */
export const onPathChange = pathChanged.on;
/** Called for each connection that this module closes. */
export const onPeerLoss = lost.on;

/** Applies to new connections. Call `recheck` whenever the chooser's results may have changed. */
export function setSourceChooser(next: SourceChooser | undefined): void {
  chooser = next;
}

export const chosenSource: SourceChooser = (remoteIp) => chooser?.(remoteIp);

/** Call `recheck` whenever the host's routes or addresses may have changed. */
export function setHostRouting(next: HostRouting | undefined): void {
  routing = next;
}

/** Replaces the connections and restarts the pending connects whose path has changed. Does nothing to the others. */
export function recheck(): void {
  const paths = new Map<string, PeerPath>();
  let isRetryDue = false;
  const changeOf = (remoteIp: string, before: PeerPath) => {
    const path = paths.getOrInsertComputed(remoteIp, () => pathTo(remoteIp));
    if (isDeepStrictEqual(path, before)) return undefined;
    isRetryDue ||= path.kind !== 'unrouted' || before.kind === 'chosen';
    return path;
  };
  for (const [remoteIp, path] of dialled) dialled.set(remoteIp, changeOf(remoteIp, path) ?? path);
  for (const { remoteIp, path, restart } of attempts) if (changeOf(remoteIp, path)) restart();
  for (const [socket, entry] of watched) {
    const path = changeOf(entry.remoteIp, entry.path);
    if (path !== undefined) followPath(socket, entry, path);
  }
  if (isRetryDue) pathChanged.emit();
}

/** Registers a pending connect of `dialPeer`, until `end` is called. */
export function beginAttempt(remoteIp: string, restart: () => void) {
  const attempt = { remoteIp, path: pathTo(remoteIp), restart };
  attempts.add(attempt);
  dialled.delete(remoteIp);
  dialled.set(remoteIp, attempt.path);
  dropOldest(dialled, DIALLED_ADDRESSES_MAX);
  return { path: attempt.path, end: () => attempts.delete(attempt) };
}

/** Watches a connected socket until it closes. With TLS, pass the TLS socket. */
export function watchPeerSocket(socket: Socket, direction: LocalEnd['direction']): void {
  const remoteIp = plainAddress(socket.remoteAddress);
  if (socket.destroyed || remoteIp === '') return;
  watched.set(socket, {
    direction,
    remoteIp,
    localIp: plainAddress(socket.localAddress),
    path: (direction === 'outbound' && dialled.get(remoteIp)) || pathTo(remoteIp),
    backoff: new BackoffClock(),
    backoffMs: 0,
    timeouts: {},
  });
  stopPolling ??= addHousekeeping(() => void loadTcpCalls().then(poll));
  socket.once('close', () => {
    watched.delete(socket);
    if (watched.size > 0) return;
    stopPolling?.();
    stopPolling = undefined;
  });
}

/** Replaces the timeouts of a watched socket. */
export function setPeerTimeouts(socket: Socket, timeouts: PeerTimeouts): void {
  const entry = watched.get(socket);
  if (entry === undefined) return;
  entry.timeouts = timeouts;
  applyKeepAlive(socket, entry);
}

/** Returns for how long a watched socket had been in backoff at the latest poll. */
export function backoffMsOf(socket: Socket): number {
  return watched.get(socket)?.backoffMs ?? 0;
}

function pathTo(remoteIp: string): PeerPath {
  const source = chosenSource(remoteIp);
  if (source !== undefined)
    return { kind: 'chosen', localAddress: source.localAddress, device: source.device };
  const route = routing?.routeTo(remoteIp);
  return route === undefined ? { kind: 'unrouted' } : { kind: 'routed', ...route };
}

function followPath(socket: Socket, entry: Watched, path: PeerPath): void {
  const { direction, localIp: address } = entry;
  const isAssigned = routing?.hasAddress(address) ?? true;
  const verdict = judgePathChange(entry.path, path, { direction, address, isAssigned });
  if (verdict === 'keep') return;
  entry.path = path;
  if (verdict === 'replace') close(socket, entry, 'moved');
  else {
    entry.probedAtMs = performance.now();
    applyKeepAlive(socket, entry);
  }
}

function timeoutsOf({ probedAtMs, timeouts }: Watched): PeerTimeouts {
  return probedAtMs === undefined ? timeouts : PROBING;
}

function applyKeepAlive(socket: Socket, entry: Watched): void {
  const { keepAliveMs } = timeoutsOf(entry);
  socket.setKeepAlive(keepAliveMs !== undefined, keepAliveMs);
}

function poll({ readProgress }: TcpCalls): void {
  const nowMs = performance.now();
  for (const [socket, entry] of watched) {
    const progress = readProgress(socket);
    const { deadMs = DEAD_MS } = timeoutsOf(entry);
    const probedForMs = nowMs - (entry.probedAtMs ?? nowMs);
    entry.backoffMs = entry.backoff.observe(progress, nowMs);
    if (entry.backoffMs >= deadMs) close(socket, entry, 'dead');
    else if (progress.unanswered === 0 && probedForMs >= PROBING.durationMsMin) {
      entry.probedAtMs = undefined;
      applyKeepAlive(socket, entry);
    }
  }
}

/** Sends a FIN rather than a reset: the kernel retransmits it, so the peer learns of the close if the path returns. */
function close(socket: Socket, { remoteIp, localIp }: Watched, cause: PeerLoss['cause']): void {
  if (socket.destroyed) return;
  const { code, message } = LOSS_ERRORS[cause];
  // The socket may be between two owners, and an error without a listener would end the process.
  socket.on('error', () => {}).destroy(Object.assign(new Error(message), { code }));
  lost.emit({ cause, remoteIp, localIp });
}
