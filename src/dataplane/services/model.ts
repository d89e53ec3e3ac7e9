/** The model of a service that all executors share: frontends, the policy of their flows, and backends. */

import type { BindTo } from '../../base/address-ranges.ts';
import type { Access } from '../../model/access-labels.ts';
import type { AddressMode } from '../../model/floating-addresses.ts';
import type { LabelValue } from '../../model/labels.ts';
import type { BackendEntry, Ticket } from './balance/backend-set.ts';
import type { BalanceConfig } from './balance/config.ts';

export type PortProtocol = 'tcp' | 'udp';

/** What outside clients connect to. */
export interface Frontend {
  /** `portKeyOf` gives the form, such as `tcp/80`. */
  readonly key: string;
  readonly protocol: PortProtocol;
  readonly port: number;
  readonly targetPort: number;
  readonly mode: 'ingress' | 'host';
  readonly serviceId: string;
  readonly serviceName: string;
  /** Such a port listens only on these addresses, and on every node whether it holds them or not. */
  readonly floating?: Floating;
}

export type PortName = Pick<Frontend, 'key' | 'serviceId' | 'serviceName' | 'mode'>;

export interface Floating {
  readonly addresses: readonly string[];
  readonly mode: AddressMode;
  /** The kernel path knows the port by this number, because other ports may have the same protocol and port. */
  readonly number: number;
}

/** What a service's labels say about its flows. Only `balance` applies to VIPs. */
export interface ServicePolicy {
  readonly balance: BalanceConfig;
  /** How tasks see the address of clients. */
  readonly clientAddress: LabelValue<'shoal.client-address'>;
  readonly access: Access;
  /** Addresses to listen on; absent: all. */
  readonly bind: BindTo | undefined;
}

export interface Backend extends BackendEntry {
  readonly address: string;
  readonly netns?: string;
  /** The stand-in address from which the proxy connects in `netns`. */
  readonly source?: string;
  /** The IPv6 address, if `address` is IPv4. */
  readonly address6?: string;
  readonly answersDatagrams?: boolean;
  readonly answersDatagrams6?: boolean;
  /** In host mode: the task's endpoint on the ingress network, which is preferred to `address` in `netns`. */
  readonly ingress?: Pick<
    Backend,
    'address' | 'address6' | 'answersDatagrams' | 'answersDatagrams6'
  >;
}

export interface PublishedPort extends Frontend, ServicePolicy {
  readonly backends: readonly Backend[];
  /** Tasks beyond `BACKENDS_MAX`. */
  readonly refusedCount: number;
}

export const BIND_ADDRESSES_MAX = 64;

export interface PortState extends Pick<Frontend, 'key' | 'serviceId'> {
  /** `::` stands for all addresses. */
  readonly openAt: readonly string[];
  readonly failure?: ListenFailure | undefined;
  /** Addresses that were left out because the port is bound to too many. */
  readonly omittedCount: number;
}

/** A service behind a VIP that has had backends ejected by outlier detection. */
export interface VipOutliers {
  readonly vni: number;
  readonly serviceId: string;
  /** Counts the ejections since the service was added on this node. */
  readonly ejections: number;
  /** Task ids of the backends that are ejected or on probation now. */
  readonly passedOver: readonly string[];
}

export interface OpenFlow {
  readonly listener: number;
  readonly clientAddress: string;
  readonly clientPort: number;
  /** The clock is that of `performance.now()`. */
  readonly startedMs: number;
  /** Absent while the flow has no backend. */
  readonly ticket?: Ticket;
  /** Absent if the driver counts bytes only at the end. */
  readonly bytesUp?: number;
  readonly bytesDown?: number;
}

export interface ListenFailure {
  readonly address: string;
  /** `EADDRINUSE`, `EACCES`, … */
  readonly errno: string;
}

/** The host's link on the ingress network. Only sockets that are bound to it have a route to the tasks (ADR 76). */
export interface IngressLink {
  readonly name: string;
  /** The node's IPv4 address on the network, with its prefix length. It is not assigned to the link. */
  readonly cidr: string;
}

export interface ChosenBackend {
  readonly ticket: Ticket;
  readonly address: string;
  readonly port: number;
  /** Path of the network namespace to connect from; absent: the agent's own. */
  readonly netns?: string;
  /** The address to connect from in `netns`, which no interface has (IP_TRANSPARENT); absent: the kernel's choice. */
  readonly source?: string;
  /** IPv4 sockets are bound to this link, and to its address unless they have the client's. */
  readonly link?: IngressLink;
  /** No other node forwards this port's clients to the backend. */
  readonly isHostMode?: boolean;
  /** Connect timeout (TCP). */
  readonly connectMs: number;
  /**
   * Connects from the client's own address and port (IP_TRANSPARENT), except for loopback and link-local clients. If
   * that fails, the driver retries from this node's address; UDP datagrams sent until then are sent again. After a
   * timeout (TCP), the flow's next backends are connected from this node's address only.
   */
  readonly asClient?: boolean;
  /**
   * Address for connections from IPv6 clients' own addresses, if `address` is IPv4. If nothing listens there, the
   * client is connected to `address` from this node's address.
   */
  readonly address6?: string;
  /** Header sent before the client's data; for UDP, in each datagram. */
  readonly proxyProtocol?: 'v1' | 'v2';
}

/**
 * How a backend has responded: with data in time, with data after the response timeout, or by closing without any.
 * native/proxy/events.h has the same order.
 */
export const RESPONSES = ['data', 'late', 'none'] as const;
export type BackendResponse = (typeof RESPONSES)[number];

/**
 * How a flow ended; also the names of its counters.
 *
 * - `closed`: both sides closed it, or it was idle (UDP).
 * - `client_reset`, `backend_reset`: this side reset it.
 * - `backend_gone`: the task was removed before the flow ended.
 * - `no_backend`: no task was ready. `unreachable`: all tasks that were tried failed.
 * - `limit`: the node or the client has too many flows.
 * - `refused`: denied by the service's labels.
 */
export const FLOW_ENDS = [
  'closed',
  'client_reset',
  'backend_reset',
  'backend_gone',
  'no_backend',
  'unreachable',
  'limit',
  'refused',
] as const;
export type FlowEnd = (typeof FLOW_ENDS)[number];
