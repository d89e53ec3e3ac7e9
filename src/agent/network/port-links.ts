import type { DataClient } from '../../data-process/client.ts';
import type { LinkRow } from '../../data-process/rows.ts';
import { configureLink } from '../../dataplane/io/index.ts';
import { type Attachment, guestLinksOf } from './attachment.ts';

/** @param isIngress Whether its network is the ingress network. */
export function linkOf(
  { saved, netns, mtuBytes, assigned }: Attachment,
  isIngress = false,
): LinkRow {
  const { netnsId, ifname: name, mac, addresses } = saved;
  const guest = guestLinksOf(saved);
  if (guest)
    return { netns, netnsId, name, mac, mtuBytes, addresses: [], omitsLinkLocal: true, guest };
  // With a link-local address, its router solicitations and MLD reports would be flooded to the whole network.
  const omitsLinkLocal =
    assigned !== undefined && !isIngress && !addresses.some((cidr) => cidr.includes(':'));
  return { netns, netnsId, name, mac, mtuBytes, addresses, omitsLinkLocal };
}

/** Has the data process create, keep and delete the interfaces of attachments. */
export class PortLinks {
  readonly #data: DataClient;
  /** Maps the id of an attachment to its link. */
  readonly #links = new Map<string, LinkRow>();
  readonly #kept = new Set<string>();

  constructor(data: DataClient) {
    this.#data = data;
  }

  /** An existing interface is adopted. */
  async open(id: string, link: LinkRow): Promise<void> {
    await this.#data.call('openLink', id, link);
    this.#links.set(id, link);
  }

  /** Called when the interface is configured. */
  keep(id: string): void {
    this.#kept.add(id);
    this.#data.notify('keepLink', id);
  }

  async setMtu(id: string, mtuBytes: number): Promise<void> {
    const link = this.#links.get(id);
    if (link === undefined || !this.#kept.has(id)) return;
    // Change the row first, or the host's state would restore the old MTU.
    await this.open(id, { ...link, mtuBytes });
    await this.#data.call('keepLink', id);
    await configureLink(link.netns, { name: link.name, mtuBytes });
  }

  /** Never rejects. */
  async delete(attachment: Attachment): Promise<void> {
    const { saved, assigned } = attachment;
    this.#links.delete(saved.id);
    this.#kept.delete(saved.id);
    const waits = assigned?.purpose !== 'task';
    await this.#data.call('deleteLink', saved.id, linkOf(attachment), waits).catch(() => {});
  }

  /** Tells a new data process of all interfaces. @returns The ids of those that it cannot open. */
  async repeat(): Promise<string[]> {
    const failed: string[] = [];
    const repeatOne = async ([id, link]: [string, LinkRow]) => {
      await this.#data.call('openLink', id, link).catch(() => failed.push(id));
      if (this.#kept.has(id)) this.keep(id);
    };
    await Promise.all(Array.from(this.#links, repeatOne));
    return failed;
  }
}
