import { randomBytes } from 'node:crypto';
import { closeSync } from 'node:fs';
import type { HostItem } from '../../host/index.ts';
import {
  addVeth,
  duplicate,
  findLink,
  type Link,
  linkNames,
  type Netlink,
  netnsIdentity,
  openTap,
  removeLinks,
  withNetlink,
} from '../../io/index.ts';
import type { KernelPortLinks } from '../core/kernel-tables.ts';
import {
  attachAndBringUp,
  LINK_MTU_BYTES,
  linkItems,
  PROGRAM_TAG_BYTES,
  tagOf,
  tapName,
  vethName,
} from './devices.ts';
import type { Programs } from './programs.ts';

export interface VethRequest {
  /** Namespace file of the endpoint; `undefined`: the agent's own. */
  readonly netns: string | undefined;
  /** The endpoint's interface gets this name. */
  readonly name: string;
  /** The MAC is given at creation, because udev replaces a random one. */
  readonly mac: string;
  /** If set, the kernel hands over super-frames (TSO, USO) and partial checksums. */
  readonly offloads: boolean;
  /** A descriptor of the TAP that another process has open. It is copied. */
  readonly inherited?: number | undefined;
}

/**
 * Keeps the veth pair and the TAP of each attachment on the kernel path. The veth carries the endpoint's frames, and
 * the TAP those that are punted to and from the packet thread. Both have the same random tag in their names, by which
 * the next process finds the TAP of a veth that it adopts.
 */
export class Veths {
  readonly #programs: Programs;
  readonly #onAdopt: () => void;
  readonly #ports = new Map<string, KernelPortLinks & { readonly tag: string }>();
  /** Tags of the ports that are open or being opened. */
  readonly #tags = new Set<string>();
  readonly #namesToRemove: string[] = [];
  #removal: Promise<unknown> = Promise.resolve();

  constructor(programs: Programs, onAdopt: () => void) {
    this.#onAdopt = onAdopt;
    this.#programs = programs;
  }

  has(id: string): boolean {
    return this.#ports.has(id);
  }

  get(id: string): KernelPortLinks | undefined {
    return this.#ports.get(id);
  }

  /** Returns the items that keep a port's links in place. @param recreate Must lead to a call of `restore`. */
  items(id: string, recreate: () => Promise<boolean>): HostItem[] {
    const tag = this.#ports.get(id)?.tag;
    if (tag === undefined) return [];
    return [
      this.#programs.filter('from_agent', tapName(tag)),
      this.#programs.filter('from_endpoint', vethName(tag)),
    ].flatMap((filter) => linkItems(filter, recreate));
  }

  /**
   * Creates the links, or adopts those of an earlier agent. The endpoint's interface is not configured.
   *
   * @returns The descriptor of the TAP; `undefined` if another link has the name, such as a TAP of the userspace path.
   */
  open(id: string, request: VethRequest): Promise<number | undefined> {
    const { netns, name } = request;
    const findInner = () => withNetlink(netns, (inside) => findLink(inside, name));
    return withNetlink(undefined, async (netlink) => {
      // An existing link may be waiting for its removal.
      const inner = linkNames(netns).includes(name) && (await this.#removal.then(findInner));
      const tag = inner
        ? await tagOfPeer(netlink, inner)
        : randomBytes(PROGRAM_TAG_BYTES).toString('hex');
      if (tag === undefined || this.#tags.has(tag)) return undefined;
      this.#tags.add(tag);
      try {
        if (inner) this.#onAdopt();
        else await addPair(netlink, tag, request);
        return await this.#raise(netlink, id, tag, request);
      } catch (error) {
        await this.#remove([tag]);
        throw error;
      }
    });
  }

  /**
   * Creates those links of a port again that were deleted. The endpoint's interface is not configured.
   *
   * @returns The descriptor of the TAP, if that is new.
   */
  restore(id: string, request: VethRequest): Promise<number | undefined> {
    return withNetlink(undefined, async (netlink) => {
      const port = this.#ports.get(id);
      if (port === undefined) return undefined;
      const { tag, veth, tap } = port;
      if ((await findLink(netlink, vethName(tag))) === undefined) {
        await addPair(netlink, tag, request, veth);
        await attachAndBringUp(netlink, vethName(tag), this.#programs.fds.from_endpoint);
      }
      const hasTap = (await findLink(netlink, tapName(tag))) !== undefined;
      return hasTap ? undefined : this.#raise(netlink, id, tag, request, tap);
    });
  }

  /** Deletes the port's links, and with them the endpoint's interface. */
  remove(id: string): Promise<void> {
    const port = this.#ports.get(id);
    this.#ports.delete(id);
    return this.#remove(port === undefined ? [] : [port.tag]);
  }

  /** Removes the TAPs whose veth has vanished with its namespace while no agent ran. */
  removeOrphans(links: readonly Link[]): Promise<void> {
    const names = new Set(links.map(({ name }) => name));
    const tags = links.flatMap((link) => tagOf(link) ?? []);
    return this.#remove(tags.filter((tag) => !this.#tags.has(tag) && !names.has(vethName(tag))));
  }

  /** Returns whether each veth among these links belongs to a port of this agent. */
  hasAll(links: readonly Link[]): boolean {
    const own = new Set(Array.from(this.#ports.values(), ({ veth }) => veth));
    return links.every((link) => link.kind !== 'veth' || !tagOf(link) || own.has(link.index));
  }

  /** Resolves when the removals so far are done. */
  async removed(): Promise<void> {
    await this.#removal;
  }

  async #raise(
    netlink: Netlink,
    id: string,
    tag: string,
    { netns, offloads, inherited }: VethRequest,
    tapIndex?: number,
  ): Promise<number> {
    const { fds } = this.#programs;
    const isOnHost =
      netns === undefined || netnsIdentity(netns) === netnsIdentity('/proc/self/ns/net');
    // The TAP is persistent, because closing its last descriptor would otherwise block the packet thread while the link
    // is deleted.
    const options = { name: tapName(tag), index: tapIndex, offloads, persist: true };
    const fd = inherited === undefined ? openTap(options) : duplicate(inherited);
    try {
      const [tap, veth] = await Promise.all([
        attachAndBringUp(netlink, tapName(tag), fds.from_agent),
        attachAndBringUp(netlink, vethName(tag), fds.from_endpoint),
      ]);
      this.#ports.set(id, { tag, veth, tap, isOnHost });
      return fd;
    } catch (error) {
      closeSync(fd);
      throw error;
    }
  }

  /** Links that are requested during one removal go together in the next. */
  #remove(tags: readonly string[]): Promise<void> {
    for (const tag of tags) {
      this.#tags.delete(tag);
      this.#namesToRemove.push(vethName(tag), tapName(tag));
    }
    const removal = this.#removal.then(async () => {
      const names = this.#namesToRemove.splice(0);
      if (names.length > 0) await withNetlink(undefined, (netlink) => removeLinks(netlink, names));
    });
    this.#removal = removal.catch(() => {});
    return removal;
  }
}

function addPair(netlink: Netlink, tag: string, { netns, name, mac }: VethRequest, index?: number) {
  const outer = { name: vethName(tag), index, mtuBytes: LINK_MTU_BYTES };
  return addVeth(netlink, outer, { name, mac }, netns);
}

async function tagOfPeer(netlink: Netlink, inner: Link): Promise<string | undefined> {
  const peer = inner.peerIndex === undefined ? undefined : await findLink(netlink, inner.peerIndex);
  return peer?.peerIndex === inner.index ? tagOf(peer) : undefined;
}
