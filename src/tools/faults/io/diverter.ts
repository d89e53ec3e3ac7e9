import { randomInt } from 'node:crypto';
import { attempt } from '../../../base/attempt.js';
import { entryOf } from '../../../base/collections.js';
import { Prng } from '../../../base/prng.js';
import {
  findRoute,
  getLink,
  isErrno,
  type Link,
  listLinks,
  type Netlink,
  netnsIdentity,
  removeFilter,
  withNetlink,
} from '../../../dataplane/io/index.js';
import { attachEgress, BpfMap, createMap } from '../../../dataplane/kernel/index.js';
import { Shaper } from '../core/shaper.js';
import type { FaultTarget, LocalPart, TaskLink } from '../wire/messages.js';
import { DIVERT_MAPS, encodeTarget, faultHost, readDestination } from '../wire/packet.js';
import { LinkTap } from './link-tap.js';

/** The underlay links have this scope. */
const UNDERLAY = '';

/** Passes outgoing packets of the underlay links and of tasks' interfaces through a `Shaper`. Lasts as long as the process. */
export class Diverter {
  readonly #targets = new BpfMap(
    createMap('shf_targets', DIVERT_MAPS.targets),
    DIVERT_MAPS.targets,
  );
  readonly #shaper = new Shaper<{ frame: Buffer; tap: LinkTap }>(
    new Prng(randomInt(2 ** 32)),
    ({ frame, tap }) => tap.send(frame),
  );
  readonly #attach: typeof attachEgress;
  /** The key is the link index. */
  readonly #underlays = new Map<number, LinkTap>();
  /** The key is that of `keyOf`. */
  readonly #taskLinks = new Map<string, LinkTap>();
  readonly #scopeNumbers = new Map([[UNDERLAY, 0]]);
  /** Packets to other hosts were not diverted: the kernel has sent them on the TAP. */
  readonly #hosts = new Set<string>();
  #timer: NodeJS.Timeout | undefined;

  constructor(attach = attachEgress) {
    this.#attach = attach;
  }

  /** Attaches the program to the links that lead to the targets. Affects no packet yet. */
  prepare(targets: readonly FaultTarget[]): Promise<void> {
    return withNetlink(undefined, async (netlink) => {
      for (const address of new Set(targets.map((target) => target.address)))
        for (const index of findRoute(netlink, address)?.links ?? []) {
          if (this.#underlays.has(index)) continue;
          const link = await getLink(netlink, index);
          this.#underlays.set(index, await this.#open(netlink, undefined, link, UNDERLAY));
        }
    });
  }

  /** Attaches the program to exactly these interfaces. Throws the first error after it has tried them all. */
  async setTaskLinks(links: readonly TaskLink[]): Promise<void> {
    const wanted = new Map(links.map((link) => [keyOf(link), link]));
    for (const [key, tap] of this.#taskLinks) {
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
    for (const { address, scope } of targets) this.#hosts.add(faultHost(address, scope));
    const keys = targets.map((target) => encodeTarget(target, this.#numberOf(target.scope)));
    const wanted = new Set(keys.map((key) => key.toString('hex')));
    if (keys.length === 0) this.#shaper.advance(Infinity);
    for (const [key] of this.#targets.entries())
      if (!wanted.has(key.toString('hex'))) this.#targets.delete(key);
    for (const key of keys) this.#targets.set(key, Buffer.alloc(1));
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
    return [...this.#underlays.values(), ...this.#taskLinks.values()];
  }

  #numberOf(scope = UNDERLAY): number {
    return entryOf(this.#scopeNumbers, scope, () => 1 + ((this.#scopeNumbers.size - 1) % 0xffff));
  }

  async #addTaskLink(wanted: TaskLink): Promise<void> {
    const { netns, mac, scope } = wanted;
    if (!exists(wanted)) return;
    await withNetlink(netns, async (netlink) => {
      const link = (await listLinks(netlink)).find((one) => one.mac === mac);
      if (link) this.#taskLinks.set(keyOf(wanted), await this.#open(netlink, netns, link, scope));
    });
  }

  #open(netlink: Netlink, netns: string | undefined, link: Link, scope: string): Promise<LinkTap> {
    return LinkTap.open(netlink, {
      netns,
      link,
      scopeNumber: this.#numberOf(scope),
      targets: this.#targets,
      attach: this.#attach,
      onFrames: (frames, tap) => this.#shape(frames, tap, scope),
    });
  }

  #shape(frames: readonly Buffer[], tap: LinkTap, scope: string): void {
    const nowMs = performance.now();
    for (const frame of frames) {
      const destination = readDestination(frame, tap.headerBytes);
      if (destination === undefined) continue;
      const host = scope + destination.host;
      const bytes = frame.length - tap.headerBytes;
      if (this.#hosts.has(host))
        this.#shaper.push({ frame, tap }, bytes, { ...destination, host }, nowMs);
    }
    this.#advance();
  }

  #advance(): void {
    this.#shaper.advance(performance.now());
    clearTimeout(this.#timer);
    const waitMs = this.#shaper.nextDeadlineMs() - performance.now();
    if (waitMs !== Infinity) this.#timer = setTimeout(() => this.#advance(), Math.max(1, waitMs));
  }
}

const keyOf = ({ id, netnsId, scope }: TaskLink) => `${id} ${netnsId} ${scope}`;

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
