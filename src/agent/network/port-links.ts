import type { HostItem, HostState } from '../../dataplane/host/index.js';
import { configureLink, deleteLink, linkNames, openTap } from '../../dataplane/io/index.js';
import type { KernelPath } from '../../dataplane/kernel/index.js';
import type { Log } from '../host/log.js';
import { type Attachment, identityOf } from './attachment.js';

const ownerOf = ({ saved }: Attachment) => `attachment:${saved.id}`;

/** Creates, keeps and deletes the interfaces of attachments: a veth on the kernel path, otherwise a TAP. */
export class PortLinks {
  readonly #kernel: KernelPath | undefined;
  readonly #offloads: boolean;
  readonly #log: Log;
  readonly #host: HostState;
  /** The arguments of `keep`, by id. */
  readonly #kept = new Map<string, Parameters<PortLinks['keep']>>();

  /** @param offloads Whether the packet driver supports segmentation offload. */
  constructor(
    kernel: KernelPath | undefined,
    offloads: boolean,
    { log, host }: { readonly log: Log; readonly host: HostState },
  ) {
    this.#kernel = kernel;
    this.#offloads = offloads;
    this.#log = log;
    this.#host = host;
  }

  /** An existing interface of either kind is adopted. @returns The descriptor of a TAP for the packet thread. */
  async open(attachment: Attachment): Promise<number> {
    const { saved } = attachment;
    const request = this.#requestOf(attachment);
    let failure: Error | undefined;
    const fd = await this.#kernel?.openPort(saved.id, request).catch((error: Error) => {
      failure = error;
      return undefined;
    });
    if (fd !== undefined) return fd;
    // Throws if the fault is in the request.
    const tap = openTap({ ...request, persist: true });
    if (failure !== undefined)
      this.#log.warn(
        { attachment: saved.id, error: failure.message },
        'veth not created, using the userspace path',
      );
    return tap;
  }

  /**
   * Declares what a configured attachment has in the host's namespace.
   *
   * @param recreate Called when one of its links was deleted. It must call `restore`, and configure the interface.
   */
  keep(attachment: Attachment, recreate: () => Promise<boolean>): void {
    const { saved, netns, mtuBytes } = attachment;
    const { ifname: link, mac, addresses } = saved;
    this.#kept.set(saved.id, [attachment, recreate]);
    const items: HostItem[] = this.#kernel?.portItems(saved.id, recreate) ?? [];
    if (netns === undefined)
      items.push(
        { kind: 'link', name: link, mac, mtuBytes, recreate },
        ...addresses.map((cidr) => ({ kind: 'address', link, cidr }) as const),
      );
    if (items.length > 0) void this.#host.want(ownerOf(attachment), items);
  }

  /** Never rejects. */
  async setMtu(id: string, mtuBytes: number): Promise<void> {
    const [attachment, recreate] = this.#kept.get(id) ?? [];
    if (attachment === undefined || recreate === undefined) return;
    // First, or the host's state would restore the old MTU.
    this.keep({ ...attachment, mtuBytes }, recreate);
    await configureLink(attachment.netns, { name: attachment.saved.ifname, mtuBytes }).catch(
      ({ message }: Error) => this.#log.warn({ attachment: id, error: message }, 'MTU not changed'),
    );
  }

  /** Creates the links again that were deleted. @returns The descriptor of the TAP, if that is new. */
  async restore(attachment: Attachment): Promise<number | undefined> {
    const { id } = attachment.saved;
    const request = this.#requestOf(attachment);
    if (this.#kernel?.hasPort(id)) return this.#kernel.restorePort(id, request);
    const exists = linkNames(request.netns).includes(request.name);
    return exists ? undefined : openTap({ ...request, persist: true });
  }

  /** Whether the interface stays when the agent stops: it carries packets meanwhile, or a task, container or published port uses it. */
  outlivesAgent({ saved, assigned }: Attachment, hasPorts: boolean): boolean {
    if (assigned !== undefined) return assigned.purpose === 'task' || hasPorts;
    return saved.container !== undefined || this.#kernel?.hasPort(saved.id) === true;
  }

  /** Never rejects. */
  async delete(attachment: Attachment): Promise<void> {
    const { saved, netns, assigned } = attachment;
    this.#host.release(ownerOf(attachment));
    this.#kept.delete(saved.id);
    const report = (error: unknown) =>
      this.#log.debug(
        { attachment: saved.id, error: (error as Error).message },
        'interface not deleted',
      );
    const kernel = this.#kernel?.hasPort(saved.id) ? this.#kernel : undefined;
    try {
      // The path may refer to another namespace by now, with an unrelated link of the same name.
      if (kernel === undefined && identityOf(netns) === saved.netnsId)
        await deleteLink(netns, saved.ifname);
    } catch (error) {
      report(error);
    }
    const removed = kernel?.removePort(saved.id).catch(report);
    // Tasks do not wait, so that the links of many are removed together.
    if (assigned?.purpose !== 'task') await removed;
  }

  #requestOf({ saved, netns }: Attachment) {
    return { netns, name: saved.ifname, mac: saved.mac, offloads: this.#offloads };
  }
}
