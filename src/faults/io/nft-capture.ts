/** Diverts packets with nftables where eBPF is not permitted, as in a user namespace (ADR 81). */
import { close } from 'node:fs';
import { errorMessage } from '../../base/error.ts';
import {
  isErrno,
  NETLINK_NETFILTER,
  Netlink,
  redirectToIngress,
  setLink,
} from '../../dataplane/io/index.ts';
import type { FaultTarget } from '../wire/messages.ts';
import {
  type Capture,
  type CaptureHook,
  type CapturePoint,
  LEASE_MS,
  UNDERLAY,
} from './capture.ts';
import { type FaultTap, FrameSender, headerBytesOf, openFaultTap } from './frames.ts';
import { ALL_ADDRESSES, type DivertTable, encodeRules, encodeTable } from './nft-rules.ts';

/** Each renewal is a transaction, so a burst of requests to the injector shares one. */
const RENEW_INTERVAL_MS_MIN = 250;
/** A packet socket enforces the MTU, and the link may have jumbo frames. */
const TAP_MTU_BYTES_MAX = 65_521;

export class NftCapture implements Capture {
  readonly #hooks = new Set<NftHook>();
  /** One target for each distinct prefix, by scope. */
  readonly #targets = new Map<string, Map<string, FaultTarget>>();

  setTargets(targets: readonly FaultTarget[]): void {
    this.#targets.clear();
    for (const target of targets) {
      const { scope = UNDERLAY, address, prefixLength } = target;
      this.#targets
        .getOrInsertComputed(scope, () => new Map())
        .set(`${address}/${prefixLength}`, target);
    }
    for (const hook of this.#hooks) this.#apply(hook);
  }

  async attach(netlink: Netlink, point: CapturePoint, tap: FaultTap): Promise<CaptureHook> {
    const hook: NftHook = new NftHook(point, tap, () => this.#hooks.delete(hook));
    try {
      await hook.open(netlink);
    } catch (error) {
      await hook.close();
      if (isErrno(error, 'ENODEV')) throw error;
      throw new Error(
        `without eBPF, network faults need Linux 6.1 or later with the modules nft_fwd_netdev, sch_ingress, cls_u32 and act_mirred (${errorMessage(error)}): load them, or run the agent as root`,
      );
    }
    this.#hooks.add(hook);
    this.#apply(hook);
    return hook;
  }

  #apply(hook: NftHook): void {
    hook.setTargets([...(this.#targets.get(hook.point.scope())?.values() ?? [])]);
  }
}

class NftHook implements CaptureHook {
  readonly point: CapturePoint;
  readonly #table: DivertTable;
  /** Owns the table, which therefore cannot outlive this process. */
  readonly #owner: Netlink;
  readonly #onStop: () => void;
  #targets: readonly FaultTarget[] = [];
  #renewedAtMs = 0;
  #returnTap: FaultTap | undefined;
  #sender: FrameSender | undefined;

  constructor(point: CapturePoint, tap: FaultTap, onStop: () => void) {
    const { netns, link, isIncoming } = point;
    this.point = point;
    this.#table = {
      name: `shoal_${tap.name}`,
      linkName: link.name,
      tapIndex: tap.index,
      isEthernet: link.framing === 'ethernet',
      isIncoming,
    };
    this.#owner = new Netlink(netns, NETLINK_NETFILTER);
    this.#onStop = onStop;
  }

  async open(netlink: Netlink): Promise<void> {
    const { netns, link, isIncoming } = this.point;
    // Rules with an expired lease divert nothing, but show now whether the kernel supports them.
    this.#owner.commitSync([
      ...encodeTable(this.#table),
      ...encodeRules(this.#table, ALL_ADDRESSES, 0),
    ]);
    if (!isIncoming) return;
    // nftables cannot inject into an ingress. So released packets are sent on a second TAP, whose tc filter redirects
    // them. They keep the sender's exempt priority, and the filter disappears with the TAP.
    this.#returnTap = await openFaultTap(netlink, netns, link);
    await setLink(netlink, { name: this.#returnTap.name, mtuBytes: TAP_MTU_BYTES_MAX });
    await redirectToIngress(netlink, this.#returnTap.index, link.index);
    this.#sender = new FrameSender(netns, this.#returnTap.index, headerBytesOf(link));
  }

  setTargets(targets: readonly FaultTarget[]): void {
    if (targets.length === 0 && this.#targets.length === 0) return;
    this.#targets = targets;
    this.#renewedAtMs = performance.now();
    try {
      this.#owner.commitSync(encodeRules(this.#table, targets, Date.now() + LEASE_MS));
    } catch (error) {
      // The kernel has deleted the chain together with its link.
      if (!isErrno(error, 'ENOENT')) throw error;
    }
  }

  renew(): void {
    if (performance.now() - this.#renewedAtMs >= RENEW_INTERVAL_MS_MIN)
      this.setTargets(this.#targets);
  }

  release(frame: Buffer): void {
    this.#sender?.send(frame);
  }

  stop(): void {
    this.#onStop();
    this.setTargets([]);
  }

  async close(): Promise<void> {
    this.#owner.closeInBackground();
    this.#sender?.close();
    if (this.#returnTap !== undefined) close(this.#returnTap.fd, () => {});
  }
}
