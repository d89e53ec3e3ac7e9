import { closeSync } from 'node:fs';
import { errorMessage } from '../base/error.ts';
import { OperationQueue } from '../base/io/operation-queue.ts';
import type { Logger } from '../base/logger.ts';
import type { HostItem, HostState } from '../dataplane/host/index.ts';
import { deleteLink, duplicate, linkNames, openTap } from '../dataplane/io/index.ts';
import { assignedAddresses, configureInterface, isIngressLink } from './configure-interface.ts';
import type { Dataplane } from './dataplane.ts';
import { listGuestItems, removeGuestLinks } from './guests/io/guest-links.ts';
import { currentIdentityOf } from './namespaces.ts';
import type { PacketFds } from './processes.ts';
import type { LinkRow } from './rows.ts';

export interface LinksOptions {
  readonly dataplane: Dataplane;
  readonly host: HostState;
  readonly log: Logger;
  /** The index of an attachment's port, if the tables have it. */
  indexOf(id: string): number | undefined;
  /** Notes a link for the process that follows this one. */
  save(id: string, link: LinkRow | undefined): void;
  onRecreated(id: string): void;
}

interface OpenLink {
  link: LinkRow;
  /** Packets of the link's TAP arrive on this descriptor. */
  fd: number;
  /** The present agent has asked for it. */
  isClaimed: boolean;
}

const ownerOf = (id: string) => `attachment:${id}`;
const hasNamespace = ({ netns, netnsId }: LinkRow) => currentIdentityOf(netns) === netnsId;

/** Creates, keeps and deletes the interfaces of attachments: a veth on the kernel path, otherwise a TAP. */
export class Links {
  readonly #options: LinksOptions;
  readonly #open = new Map<string, OpenLink>();
  /** Steps of one link do not overlap. */
  readonly #steps = new OperationQueue();

  constructor(options: LinksOptions) {
    this.#options = options;
  }

  get packetFds(): PacketFds {
    return Object.fromEntries(Array.from(this.#open, ([id, { fd }]) => [ownerOf(id), fd]));
  }

  findOnHost(name: string): string | undefined {
    for (const [id, { link }] of this.#open)
      if (link.netns === undefined && link.name === name) return id;
    return undefined;
  }

  get ids(): string[] {
    return [...this.#open.keys()];
  }

  /** An existing interface of either kind is adopted. It is not configured. */
  open(id: string, link: LinkRow): Promise<void> {
    return this.#steps.run(async () => {
      for (const [other, open] of this.#open) {
        const isSame = open.link.netnsId === link.netnsId && open.link.name === link.name;
        // An agent that died has left a link whose id or name is needed again.
        if (other === id ? !isSame : isSame && !open.isClaimed)
          await this.#delete(other, open.link);
      }
      const known = this.#open.get(id);
      if (known === undefined) await this.#create(id, link, true);
      else Object.assign(known, { link, isClaimed: true });
    }, id);
  }

  /** Opens the links of an earlier process. One that fails is left to the agent. */
  async adopt(links: ReadonlyMap<string, LinkRow>, inherited: PacketFds): Promise<void> {
    const adoptOne = async ([id, link]: [string, LinkRow]) => {
      try {
        if (hasNamespace(link) && linkNames(link.netns).includes(link.name))
          await this.#create(id, link, false, inherited[ownerOf(id)]);
      } catch (error) {
        this.#options.log.warn(
          { attachment: id, error: errorMessage(error) },
          'interface not adopted',
        );
      }
      if (!this.#open.has(id)) this.#options.save(id, undefined);
    };
    await Promise.all(Array.from(links, (one) => this.#steps.run(() => adoptOne(one), one[0])));
  }

  /** Connects a link to its port, if both exist. */
  connect(id: string): void {
    const { dataplane, indexOf } = this.#options;
    const [index, open] = [indexOf(id), this.#open.get(id)];
    if (index === undefined || open === undefined) return;
    dataplane.addPort(id, index, open.fd, isIngressLink(open.link));
  }

  /** Declares what a configured link has in the host's namespace. */
  keep(id: string): void {
    const { dataplane, host, save } = this.#options;
    const link = this.#open.get(id)?.link;
    if (link === undefined) return;
    save(id, link);
    const { netns, name, mac, mtuBytes } = link;
    const recreate = () => this.#steps.run(() => this.#recreate(id), id);
    const items: HostItem[] = dataplane.kernel?.veths.items(id, recreate) ?? [];
    if (link.guest) items.push(...listGuestItems(link.guest, recreate));
    else if (netns === undefined)
      items.push(
        { kind: 'link', name, mac, mtuBytes, recreate },
        ...assignedAddresses(link).map((cidr) => ({ kind: 'address', link: name, cidr }) as const),
      );
    if (items.length > 0) void host.want(ownerOf(id), items);
  }

  /** Deletes a link, and never rejects. @param waits False lets the links of many tasks be removed together. */
  delete(id: string, link: LinkRow, waits: boolean): Promise<void> {
    return this.#steps.run(() => this.#delete(id, link, waits), id);
  }

  /** Called when the agent is gone. */
  unclaim(): void {
    for (const open of this.#open.values()) open.isClaimed = false;
  }

  /**
   * Deletes the unclaimed links whose namespace is gone, because their descriptors would keep it alive. Those on the host
   * go with their port.
   *
   * @returns Whether unclaimed links are left.
   */
  sweep(): boolean {
    const unclaimed = this.#open
      .entries()
      .filter(([, { isClaimed }]) => !isClaimed)
      .toArray();
    for (const [id, { link }] of unclaimed)
      if (link.netns === undefined ? this.#options.indexOf(id) === undefined : !hasNamespace(link))
        void this.delete(id, link, false);
    return unclaimed.length > 0;
  }

  async deleteAll(): Promise<void> {
    await Promise.all(Array.from(this.#open, ([id, { link }]) => this.delete(id, link, true)));
  }

  /** Resolves when no link operation is in progress. */
  idle(): Promise<void> {
    return this.#steps.idle();
  }

  /** Closes the descriptors, and leaves the interfaces in place. */
  close(): void {
    for (const { fd } of this.#open.values()) closeSync(fd);
    this.#open.clear();
  }

  async #create(id: string, link: LinkRow, isClaimed: boolean, inherited?: number): Promise<void> {
    const { dataplane, log } = this.#options;
    const request = { ...this.#requestOf(link), inherited };
    let failure: unknown;
    const ofVeth = await dataplane.kernel?.openPort(id, request).catch((error) => {
      failure = error;
      return undefined;
    });
    // Throws if the fault is in the request.
    const fd =
      ofVeth ??
      (inherited === undefined ? openTap({ ...request, persist: true }) : duplicate(inherited));
    if (failure !== undefined)
      log.warn(
        { attachment: id, error: errorMessage(failure) },
        'veth not created, using the userspace path',
      );
    this.#open.set(id, { link, fd, isClaimed });
    this.connect(id);
  }

  /** Creates deleted links again. @returns False if the attachment has ended, or ends with its namespace. */
  async #recreate(id: string): Promise<boolean> {
    const open = this.#open.get(id);
    if (open === undefined || !hasNamespace(open.link)) return false;
    const { kernel } = this.#options.dataplane;
    const request = this.#requestOf(open.link);
    let fd: number | undefined;
    if (kernel?.veths.has(id)) fd = await kernel.veths.restore(id, request);
    else if (!linkNames(request.netns).includes(request.name))
      fd = openTap({ ...request, persist: true });
    if (fd !== undefined) {
      closeSync(open.fd);
      open.fd = fd;
      this.connect(id);
    }
    await configureInterface(open.link);
    this.#options.onRecreated(id);
    return true;
  }

  async #delete(id: string, link: LinkRow, waits = true): Promise<void> {
    const { dataplane, host, log, save } = this.#options;
    const open = this.#open.get(id);
    this.#open.delete(id);
    save(id, undefined);
    host.release(ownerOf(id));
    if (open !== undefined) closeSync(open.fd);
    const report = (error: unknown) =>
      log.debug({ attachment: id, error: errorMessage(error) }, 'interface not deleted');
    if (link.guest) await removeGuestLinks(link.guest).catch(report);
    if (dataplane.kernel?.veths.has(id)) {
      const removed = dataplane.kernel.veths.remove(id).catch(report);
      if (waits) await removed;
      // The path may refer to another namespace by now, with an unrelated link of the same name.
    } else if (hasNamespace(link)) await deleteLink(link.netns, link.name).catch(report);
  }

  #requestOf({ netns, name, mac }: LinkRow) {
    // Only the native driver takes super-frames.
    return { netns, name, mac, offloads: this.#options.dataplane.thread.driver === 'native' };
  }
}
