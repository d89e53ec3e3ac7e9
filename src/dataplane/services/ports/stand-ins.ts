/**
 * The addresses of connections that the proxy opens inside a task's namespace for other machines (ADR 103).
 *
 * Left to itself, the kernel would give such a connection 127.0.0.1 or the task's own address as its source, and programs
 * such as PostgreSQL and Redis trust those without a password. So it comes from a stand-in address that belongs to no
 * interface, and it never goes to a loopback address.
 */
import ipaddr from 'ipaddr.js';

export interface StandIn {
  readonly source: string;
  readonly destination: string;
}

/** Makes a namespace accept connections between these addresses. It is idempotent, and never throws. */
export type RouteStandIn = (netns: string, standIn: StandIn) => void;

/** IANA's dummy addresses. They are neither private nor link-local, which some programs trust too. */
const SOURCE4 = '192.0.0.8';
const SOURCE6 = '100:0:0:1::8';
/** For a task without an overlay. No interface has this address, so only a socket on a wildcard address accepts it. */
export const WILDCARD_DESTINATION = '169.254.94.76';

export const isOnLoopback = (address: string): boolean =>
  ipaddr.isValid(address) && ipaddr.process(address).range() === 'loopback';

/** @param address The address at which clients on the node's loopback reach the task. */
export function standInFor(address: string): StandIn {
  const destination = isOnLoopback(address) ? WILDCARD_DESTINATION : address;
  return { source: destination.includes(':') ? SOURCE6 : SOURCE4, destination };
}
