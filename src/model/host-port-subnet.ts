/**
 * The addresses of host-port links, which connect tasks with host-mode ports to their node's side of the ingress
 * network (ADR 103). They never leave the node, so all nodes use the same ones.
 */
export const HOST_PORT_SUBNET = '169.254.88.0/22';
export const HOST_PORT_ADDRESS_COUNT = 1022;
const PREFIX6 = 'fd53:686f:616c:88::';
/** The host's own address, which gives it a route to the links. */
export const HOST_PORT_GATEWAY6 = `${PREFIX6}ffff/64`;

/** The addresses have no subnet, so that they add no route to the task. @param number From 1. */
export function hostPortAddresses(number: number) {
  const bytes = [169, 254, 88 + (number >> 8), number & 0xff];
  return {
    cidr: `${bytes.join('.')}/32`,
    cidr6: `${PREFIX6}${number.toString(16)}/128`,
    // dataplane/kernel/bpf/returns.h tests this prefix.
    mac: `02:54:${bytes.map((byte) => byte.toString(16).padStart(2, '0')).join(':')}`,
  };
}

type Addressed = { readonly addresses: readonly string[] };

/** Returns `undefined` unless the endpoint is a host-port link. */
export function hostPortNumberOf({ addresses }: Addressed): number | undefined {
  const [, high, low] = /^169\.254\.(8[89]|9[01])\.(\d{1,3})\/32$/.exec(addresses[0] ?? '') ?? [];
  return high === undefined ? undefined : ((Number(high) - 88) << 8) + Number(low);
}

export const isHostPortLink = (endpoint: Addressed) => hostPortNumberOf(endpoint) !== undefined;

/** @param ownerId The id of a task or container. An endpoint's id has at most 64 characters. */
export const hostPortLinkId = (ownerId: string) => `${ownerId.slice(0, 59)}ports`;
