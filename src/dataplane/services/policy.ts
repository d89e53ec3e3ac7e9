/**
 * The rules of flows to services. The executors `kernel`, `vtep` and `proxy` apply them and have none of their own.
 * Where they differ, the reason is here, and the difference is in docs/internals/data-path.md.
 */
import type { Access } from '../../model/access-labels.ts';
import type { Ticket } from './balance/backend-set.ts';
import type { Balancer } from './balance/balancer.ts';
import type { PublishedPort } from './model.ts';

const MINUTE_MS = 60_000;

/** How long a flow may be without packets. The proxy leaves idle connections to TCP's keep-alive. */
export const IDLE_MS = {
  /** The handshake is not complete. */
  opening: MINUTE_MS,
  /** An established connection, as with conntrack's `nf_conntrack_tcp_timeout_established`. */
  open: 5 * 24 * 60 * MINUTE_MS,
  /** The same in a crowded BPF map, which cannot evict its idlest flow as the packet thread does. */
  crowded: 15 * MINUTE_MS,
  /** One side has sent its FIN. */
  halfClosed: 60 * MINUTE_MS,
  /** The last bytes and retransmissions of a connection that is being closed. */
  closing: 2 * MINUTE_MS,
  /** Packets that were in flight when the connection was reset. */
  reset: 10_000,
  udp: 3 * MINUTE_MS,
  /** Shorter, because each of these flows holds a socket. */
  proxiedUdp: 2 * MINUTE_MS,
} as const;

/** Idle time before the proxy's first keep-alive probe. native/proxy/sockets.h has the same value. */
export const KEEPALIVE_MS = MINUTE_MS;

/** Attempts to open one flow, over all backends and client ports. */
export const ATTEMPTS_MAX = 16;

/**
 * A SYN that is repeated after this time gets another backend; the first retransmission comes after 1 s (RFC 6298 §2).
 * kernel/bpf/flows.h has the same value.
 */
export const RETRY_AFTER_MS = 900;

/** Long enough for two SYN retransmissions, after one and three seconds. */
const CONNECT_MS_MAX = 3500;
const CONNECT_MS_MIN = 500;

/** The proxy's connect timeout. It doubles with each attempt, and the last backend gets the longest. */
export function connectTimeoutMs(triedCount: number, readyCount: number): number {
  if (readyCount <= triedCount + 1) return CONNECT_MS_MAX;
  return Math.min(CONNECT_MS_MIN << triedCount, CONNECT_MS_MAX);
}

/** Time for the last bytes of a removed task to arrive before its connections are reset. */
export const GONE_GRACE_MS = 3000;

/**
 * Time for answers in flight before UDP flows leave a task that still exists. It applies where all flows of a task move
 * at once; elsewhere a flow moves with its client's next datagram.
 */
export const MOVE_GRACE_MS = 500;

/**
 * Returns whether a flow stays with its backend. A connection cannot move, so it stays while the task exists. A UDP flow never
 * ends by itself, so it leaves a task that is draining or fails its check, unless no better task is left.
 */
export function keepsBackend(balancer: Balancer, ticket: Ticket, isTcp: boolean): boolean {
  const state = balancer.stateOf(ticket);
  if (state === undefined) return false;
  if (isTcp) return true;
  if (state !== 'ready' && state !== 'reserve') return !balancer.hasReady;
  return !balancer.isFailing(ticket) || !balancer.hasHealthy;
}

/** Each limit of access, with its label. A new field of `Access` must be listed to compile. */
const LIMITS: Readonly<
  Record<keyof Access, { readonly label: string; isSet(access: Access): boolean }>
> = {
  allowFrom: { label: 'shoal.allow-from', isSet: ({ allowFrom }) => allowFrom !== undefined },
  openFlowsMax: { label: 'shoal.connections-max', isSet: ({ openFlowsMax }) => openFlowsMax > 0 },
  flowsPerSecondMax: {
    label: 'shoal.rate',
    isSet: ({ flowsPerSecondMax }) => flowsPerSecondMax > 0,
  },
};

/** The label of the first limit that is set. Each flow of such a port must be admitted before it gets a backend. */
export function findLimit(access: Access): string | undefined {
  return Object.values(LIMITS).find(({ isSet }) => isSet(access))?.label;
}

const NODE_OBSTACLES = {
  ingress_driver: 'the agent has an --ingress-driver other than auto',
  kernel_path_off: 'the kernel path of this node is off, see docker info',
  not_attached: 'this node is not on the ingress network',
  userspace_link: 'the ingress network is on the userspace path',
  not_open: 'the port is not open',
  no_nftables: 'this node has no nftables',
  no_table: 'the nftables table shoal_ports could not be loaded, see shoal host show',
  no_ethernet: 'the port is bound only to links that are not Ethernet',
  output_dropped:
    "the host's firewall drops output on lo: accept all of it, also untracked packets",
  bound_inside: 'the program does not listen on 0.0.0.0, so it cannot see client addresses',
  no_link: 'the ingress network does not reach this port, so it cannot see client addresses',
  maps_full: 'the BPF maps have no room for the port',
} as const;

export type KernelObstacle = keyof typeof NODE_OBSTACLES;

export type PathChoice =
  { readonly path: 'kernel' } | { readonly path: 'proxy'; readonly reason: string };

/**
 * Returns which executor takes the new flows of a published port. The programs still leave single clients to the proxy.
 */
export function choosePath(
  { clientAddress, access, protocol }: Pick<PublishedPort, 'clientAddress' | 'access' | 'protocol'>,
  obstacle?: KernelObstacle,
): PathChoice {
  const proxy = (reason: string) => ({ path: 'proxy', reason }) as const;
  if (clientAddress !== 'preserve') return proxy(`shoal.client-address is ${clientAddress}`);
  // The programs check only the clients of UDP ports, where the proxy would open a socket for each query.
  const { allowFrom: _, ...counted } = access;
  const limit = findLimit(protocol === 'udp' ? counted : access);
  if (limit !== undefined) return proxy(`${limit} is set`);
  return obstacle === undefined ? { path: 'kernel' } : proxy(NODE_OBSTACLES[obstacle]);
}
