/** Diverts packets with the programs of bpf/divert.c. */
import { close } from 'node:fs';
import { ownFd } from '../../base/io/own-fd.ts';
import {
  calls,
  inNetnsOrHere,
  isErrno,
  type Netlink,
  removeFilter,
  setFilter,
  withNetlink,
} from '../../dataplane/io/index.ts';
import {
  attachEgress,
  attachIngress,
  BpfMap,
  createMap,
  linkProgram,
  loadProgram,
} from '../../dataplane/kernel/index.ts';
import { BYTECODE } from '../wire/bytecode.ts';
import type { FaultTarget } from '../wire/messages.ts';
import { DIVERT_MAPS, encodeLink, encodeTarget } from '../wire/packet.ts';
import {
  type Capture,
  type CaptureHook,
  type CapturePoint,
  LEASE_MS,
  UNDERLAY,
} from './capture.ts';
import { type FaultTap, headerBytesOf } from './frames.ts';

const FIRST_ENTRY = Buffer.alloc(4);

type Direction = 'ingress' | 'egress';
/** Attaches a program through a tcx link, and returns the link's descriptor. */
export type Attach = (program: number, linkIndex: number, direction: Direction) => number;

const attachTcx: Attach = (program, index, direction) =>
  (direction === 'ingress' ? attachIngress : attachEgress)(program, index);

export class BpfCapture implements Capture {
  readonly #targets = new BpfMap(
    createMap('shf_targets', DIVERT_MAPS.targets),
    DIVERT_MAPS.targets,
  );
  readonly #attach: Attach;
  readonly #hooks = new Set<BpfHook>();
  readonly #scopeNumbers = new Map([[UNDERLAY, 0]]);
  /** The keys in `#targets`, in hex. */
  #keys = new Set<string>();

  /** @throws SysError `EPERM` without CAP_BPF, which an LPM trie needs even where unprivileged eBPF is enabled. */
  constructor(attach = attachTcx) {
    this.#attach = attach;
  }

  setTargets(targets: readonly FaultTarget[]): void {
    const keys = new Set(
      targets.map((target) => encodeTarget(target, this.#numberOf(target.scope)).toString('hex')),
    );
    // Make before break, so that no packet slips through a fault that continues.
    for (const key of keys)
      if (!this.#keys.has(key)) this.#targets.set(Buffer.from(key, 'hex'), Buffer.alloc(1));
    for (const hook of this.#hooks) hook.applyScope();
    for (const key of this.#keys) if (!keys.has(key)) this.#targets.delete(Buffer.from(key, 'hex'));
    this.#keys = keys;
  }

  async attach(netlink: Netlink, point: CapturePoint, tap: FaultTap): Promise<CaptureHook> {
    const hook: BpfHook = new BpfHook(point, tap, {
      targets: this.#targets,
      attach: this.#attach,
      numberOf: (scope) => this.#numberOf(scope),
      onStop: () => this.#hooks.delete(hook),
    });
    try {
      await hook.open(netlink);
    } catch (error) {
      await hook.close();
      throw error;
    }
    this.#hooks.add(hook);
    hook.applyScope();
    return hook;
  }

  #numberOf(scope = UNDERLAY): number {
    return this.#scopeNumbers.getOrInsertComputed(
      scope,
      () => 1 + ((this.#scopeNumbers.size - 1) % 0xffff),
    );
  }
}

interface HookContext {
  readonly targets: BpfMap;
  readonly attach: Attach;
  numberOf(scope: string): number;
  onStop(): void;
}

class BpfHook implements CaptureHook {
  readonly #point: CapturePoint;
  readonly #tap: FaultTap;
  readonly #context: HookContext;
  readonly #direction: Direction;
  readonly #map = new BpfMap(createMap('shf_link', DIVERT_MAPS.link), DIVERT_MAPS.link);
  /** The map and the tcx links. */
  readonly #fds = [this.#map.fd];
  #scopeNumber = 0;
  /** Unlike a tcx link, a filter would outlive the process. */
  #hasFilter = false;

  constructor(point: CapturePoint, tap: FaultTap, context: HookContext) {
    this.#point = point;
    this.#tap = tap;
    this.#context = context;
    this.#direction = point.isIncoming ? 'ingress' : 'egress';
  }

  async open(netlink: Netlink): Promise<void> {
    const maps = { own_link: this.#map, targets: this.#context.targets };
    if (this.#point.isIncoming)
      await this.#attach(netlink, linkProgram(BYTECODE.release, maps), this.#tap.index);
    await this.#attach(netlink, linkProgram(BYTECODE.divert, maps), this.#point.link.index);
  }

  applyScope(): void {
    this.#scopeNumber = this.#context.numberOf(this.#point.scope());
    this.renew();
  }

  renew(): void {
    this.#setLease(process.hrtime.bigint() + BigInt(LEASE_MS * 1e6));
  }

  release(frame: Buffer): void {
    calls().write(this.#tap.fd, frame, frame.length);
  }

  stop(): void {
    this.#context.onStop();
    this.#setLease(0n);
  }

  async close(): Promise<void> {
    const { netns, link } = this.#point;
    for (const fd of this.#fds.splice(0)) close(fd, () => {});
    if (this.#hasFilter)
      await withNetlink(netns, (netlink) =>
        removeFilter(netlink, link.index, 0, this.#direction),
      ).catch(
        // The namespace has ended with its task.
        () => {},
      );
  }

  #setLease(endNs: bigint): void {
    const { link, isIncoming } = this.#point;
    const value = encodeLink(endNs, {
      tapIndex: this.#tap.index,
      headerBytes: headerBytesOf(link),
      scopeNumber: this.#scopeNumber,
      index: link.index,
      isIncoming,
    });
    this.#map.set(FIRST_ENTRY, value);
  }

  async #attach(netlink: Netlink, code: Buffer, index: number): Promise<void> {
    using program = ownFd(loadProgram('shoal_fault', 'tc', code));
    const attach = () => this.#context.attach(program.fd, index, this.#direction);
    try {
      this.#fds.push(inNetnsOrHere(this.#point.netns, attach));
    } catch (error) {
      // Kernels before 6.6 refuse the link with EINVAL.
      if (!isErrno(error, 'EINVAL')) throw error;
      await setFilter(netlink, index, program.fd, 0, this.#direction);
      this.#hasFilter = true;
    }
  }
}
