/** The kernel's side of a diverter, implemented with eBPF and with nftables. */
import type { Link, Netlink } from '../../dataplane/io/index.ts';
import type { FaultTarget } from '../wire/messages.ts';
import type { FaultTap } from './frames.ts';

/** Without `renew` for this long, the kernel stops diverting. */
export const LEASE_MS = 3_000;
/** The underlay links have this scope. */
export const UNDERLAY = '';

/** One direction of a link. */
export interface CapturePoint {
  /** The path of the link's namespace, or `undefined` for the host's. */
  readonly netns: string | undefined;
  readonly link: Link;
  readonly isIncoming: boolean;
  /** Selects the link's targets. It may change between calls of `setTargets`. */
  scope(): string;
}

export interface Capture {
  /** Takes effect before it returns. The kernel may divert more packets than the targets match, but never fewer. */
  setTargets(targets: readonly FaultTarget[]): void;
  /** Starts to divert the link's matching packets to `tap`. @param netlink A socket in the link's namespace. */
  attach(netlink: Netlink, point: CapturePoint, tap: FaultTap): Promise<CaptureHook>;
}

export interface CaptureHook {
  renew(): void;
  /** Delivers an incoming packet as if it had arrived on the link, without diverting it again. */
  release(frame: Buffer): void;
  /** Stops diverting; `release` still works. */
  stop(): void;
  close(): Promise<void>;
}
