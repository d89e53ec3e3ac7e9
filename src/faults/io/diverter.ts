import { randomInt } from 'node:crypto';
import { attempt } from '../../base/attempt.ts';
import { Prng } from '../../base/prng.ts';
import {
  findRoute,
  getLink,
  isErrno,
  type Link,
  listLinks,
  listTcpSockets,
  type Netlink,
  netnsIdentity,
  queryLink,
  removeFilter,
  withNetlink,
} from '../../dataplane/io/index.ts';
import { parseMac } from '../../dataplane/wire/ethernet.ts';
import { encodeProbe } from '../../dataplane/wire/tcp-reset.ts';
import { Shaper } from '../core/shaper.ts';
import type { FaultTarget, LocalPart, OwnPorts, TaskLink } from '../wire/messages.ts';
import { isMulticast, isOwnPacket, readDestination } from '../wire/packet.ts';
import { encodeResets } from '../wire/resets.ts';
import { type Attach, BpfCapture } from './bpf-capture.ts';
import { type Capture, UNDERLAY } from './capture.ts';
import { LinkTap } from './link-tap.ts';
import { NftCapture } from './nft-capture.ts';

function openCapture(attach: Attach | undefined): Capture {
  try {
    return new BpfCapture(attach);
  } catch (error) {
    if (!isErrno(error, 'EPERM', 'EACCES', 'ENOSYS')) throw error;
    return new NftCapture();
  }
}

type Count = (faultId: string, packets: number, isOwn: boolean) => void;

interface TaskTap {
  readonly tap: LinkTap;
  /** Its scope changes when a fault begins or ceases to name the replica. */
  link: TaskLink;
}

/** Passes packets of the underlay links and of tasks' interfaces through a `Shaper`. Lasts as long as the process. */
export class Diverter {
  readonly #shaper = new Shaper<{ frame: Buffer; tap: LinkTap; isOwn: boolean }>(
    new Prng(randomInt(2 ** 32)),
    ({ frame, tap }) => tap.send(frame),
    (faultId, { isOwn }) => this.#count(faultId, 1, isOwn),
  );
  readonly #count: Count;
  readonly #capture: Capture;
  /** The key is the link index. */
  readonly #underlays = new Map<number, LinkTap>();
  /** The key is that of `keyOf`. */
  readonly #taskLinks = new Map<string, TaskTap>();
  #ownPorts: OwnPorts | undefined;
  #activeIds = new Set<string>();
  #timer: NodeJS.Timeout | undefined;

  constructor(count: Count, attach?: Attach) {
    this.#count = count;
    this.#capture = openCapture(attach);
  }

  /** Attaches to the links that lead to the targets. Affects no packet yet. */
  prepare(targets: readonly FaultTarget[], ownPorts?: OwnPorts): Promise<void> {
    this.#ownPorts = ownPorts;
    return withNetlink(undefined, async (netlink) => {
      const addresses = new Set(targets.map(({ address }) => address));
      const names = new Set(targets.flatMap(({ extraLinks = [] }) => extraLinks));
      const indexes = [
        ...[...addresses].flatMap((address) => findRoute(netlink, address)?.links ?? []),
        ...[...names].flatMap((name) => queryLink(netlink, name)?.index ?? []),
      ];
      for (const index of indexes) {
        if (this.#underlays.has(index)) continue;
        const link = await getLink(netlink, index);
        this.#underlays.set(index, await this.#open(netlink, link));
      }
    });
  }

  /**
   * Attaches to exactly these interfaces. Throws the first error after it has tried them all. Changed
   * scopes apply immediately, so call `update` with their targets before awaiting the result.
   */
  async setTaskLinks(links: readonly TaskLink[]): Promise<void> {
    const wanted = new Map(links.map((link) => [keyOf(link), link]));
    for (const [key, entry] of this.#taskLinks) entry.link = wanted.get(key) ?? entry.link;
    for (const [key, { tap }] of this.#taskLinks) {
      if (wanted.has(key)) continue;
      this.#taskLinks.delete(key);
      await tap.close();
    }
    const errors: unknown[] = [];
    for (const [key, link] of wanted)
      if (!this.#taskLinks.has(key))
        await this.#addTaskLink(link).catch((error) => {
          if (exists(link) && !isErrno(error, 'ENODEV')) errors.push(error);
        });
    if (errors.length > 0) throw errors[0];
  }

  /** @param parts Those in effect. */
  update(parts: readonly LocalPart[]): void {
    this.#shaper.update(parts);
    const targets = parts.flatMap((part) => part.targets);
    if (targets.length === 0) this.#shaper.advance(Infinity);
    this.#capture.setTargets(targets);
    for (const { fault } of parts)
      if (fault.effect.kind === 'reset' && !this.#activeIds.has(fault.id)) this.#probe(fault.id);
    this.#activeIds = new Set(parts.map(({ fault }) => fault.id));
  }

  renew(): void {
    for (const tap of this.#taps()) tap.renew();
  }

  /** Call this before the process exits. */
  async detach(): Promise<void> {
    this.update([]);
    for (const tap of this.#taps()) await tap.close();
  }

  #taps(): LinkTap[] {
    return [...this.#underlays.values(), ...Array.from(this.#taskLinks.values(), ({ tap }) => tap)];
  }

  async #addTaskLink(wanted: TaskLink): Promise<void> {
    const { netns, mac } = wanted;
    if (!exists(wanted)) return;
    await withNetlink(netns, async (netlink) => {
      const link = (await listLinks(netlink)).find((one) => one.mac === mac);
      if (link)
        this.#taskLinks.set(keyOf(wanted), {
          link: wanted,
          tap: await this.#open(netlink, link, wanted),
        });
    });
  }

  #open(netlink: Netlink, link: Link, task?: TaskLink): Promise<LinkTap> {
    const current = () => task && (this.#taskLinks.get(keyOf(task))?.link ?? task);
    return LinkTap.open(netlink, {
      netns: task?.netns,
      link,
      scope: () => current()?.scope ?? UNDERLAY,
      isIncoming: task?.isIncoming ?? false,
      capture: this.#capture,
      onFrames: (frames, tap) => this.#shape(frames, tap, current()),
    });
  }

  #shape(frames: readonly Buffer[], tap: LinkTap, task: TaskLink | undefined): void {
    const nowMs = performance.now();
    const { headerBytes } = tap;
    for (const frame of frames) {
      const remote = readDestination(frame, headerBytes, task?.isIncoming);
      if (remote === undefined || isMulticast(frame, headerBytes)) continue;
      const to = { ...remote, scope: task?.scope ?? UNDERLAY, link: tap.linkName };
      const ports = task === undefined ? this.#ownPorts : undefined;
      const isOwn = ports !== undefined && isOwnPacket(frame, headerBytes, to, ports);
      const verdict = this.#shaper.push(
        { frame, tap, isOwn },
        frame.length - headerBytes,
        to,
        nowMs,
      );
      if (verdict !== 'reset' || task === undefined || to.tcpAt === undefined) continue;
      const { toSender, toReceiver } = encodeResets(frame, to.tcpAt);
      if (toReceiver) tap.send(toReceiver);
      this.#taskLinks.get(keyOf({ ...task, isIncoming: !task.isIncoming }))?.tap.send(toSender);
    }
    this.#advance();
  }

  /** Makes the idle connections of a `reset` fault send a segment, which the fault then turns into resets. */
  #probe(faultId: string): void {
    for (const { tap, link } of this.#taskLinks.values()) {
      if (!link.isIncoming) continue;
      const mac = parseMac(link.mac) ?? 0;
      for (const { local, remote } of attempt(() => listTcpSockets(link.netns)) ?? []) {
        const host = remote.address.toString('latin1');
        const to = { scope: link.scope, host, sourcePort: local.port, port: remote.port };
        if (this.#shaper.affects(faultId, to))
          tap.send(encodeProbe({ ...remote, mac }, { ...local, mac }));
      }
    }
  }

  #advance(): void {
    this.#shaper.advance(performance.now());
    clearTimeout(this.#timer);
    const waitMs = this.#shaper.nextDeadlineMs() - performance.now();
    if (waitMs !== Infinity) this.#timer = setTimeout(() => this.#advance(), Math.max(1, waitMs));
  }
}

const keyOf = ({ id, netnsId, isIncoming }: TaskLink) => `${id} ${netnsId} ${isIncoming}`;

/** A path with a pid may lead to the namespace of another process by now. */
const exists = ({ netns, netnsId }: TaskLink) =>
  netns === undefined || attempt(() => netnsIdentity(netns)) === netnsId;

/** Removes the filters that a killed injector leaves on the host's links on a kernel before 6.6. */
export function removeDiverterFilters(): Promise<void> {
  return withNetlink(undefined, async (netlink) => {
    for (const { index } of await listLinks(netlink))
      await removeFilter(netlink, index, 0, 'egress');
  });
}
