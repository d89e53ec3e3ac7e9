/** The MAC of every guest's gateway. It never appears on the overlay. */
export const GATEWAY_MAC = '02:53:47:41:54:45';

/** Describes the links of a virtual machine on its host. */
export interface GuestLinks {
  /** The TAP that the hypervisor opens. */
  readonly tap: string;
  /** The attachment's interface, which has no addresses. */
  readonly port: string;
  /** The reserved gateway address of each of the guest's subnets, with the prefix length. */
  readonly gateways: readonly string[];
}

export interface Guest extends GuestLinks {
  readonly name: string;
  readonly mac: string;
  /** With their prefix lengths. */
  readonly addresses: readonly string[];
  readonly mtuBytes: number;
  readonly networkId: string;
  readonly networkName: string;
}

/** Leaves room for the suffixes of `gatewayLinkNames` within the 15 bytes of a link name. */
export const guestPortName = (attachmentId: string) => `shoal-g${attachmentId.slice(0, 7)}`;

/** The gateway's two veths: one faces the guest, and the other the overlay. Both ends of a veth have the same name. */
export const gatewayLinkNames = ({ port }: GuestLinks) => ({
  downlink: `${port}d`,
  uplink: `${port}u`,
});

export const findIpv4 = (cidrs: readonly string[]) =>
  cidrs.find((cidr) => !cidr.includes(':')) ?? '';
