import { deleteLink, openTap } from '../../dataplane/io/index.js';
import type { KernelPath } from '../../dataplane/kernel/index.js';
import type { Log } from '../host/log.js';
import { type Attachment, identityOf } from './attachment.js';

/** Creates and deletes the interfaces of attachments: a veth on the kernel path, otherwise a TAP. */
export class PortLinks {
  readonly #kernel: KernelPath | undefined;
  readonly #offloads: boolean;
  readonly #log: Log;

  /** @param offloads Whether the packet driver supports segmentation offload. */
  constructor(kernel: KernelPath | undefined, offloads: boolean, log: Log) {
    this.#kernel = kernel;
    this.#offloads = offloads;
    this.#log = log;
  }

  /** An existing interface of either kind is adopted. @returns The descriptor of a TAP for the packet thread. */
  async open({ saved, netns }: Attachment, isEncrypted: boolean): Promise<number> {
    const request = { netns, name: saved.ifname, offloads: this.#offloads };
    const kernel = isEncrypted ? undefined : this.#kernel;
    let failure: Error | undefined;
    const fd = await kernel?.openPort(saved.id, request).catch((error: Error) => {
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

  /** Whether the interface stays when the agent stops: it carries packets meanwhile, or a task, container or published port uses it. */
  outlivesAgent({ saved, assigned }: Attachment, hasPorts: boolean): boolean {
    if (assigned !== undefined) return assigned.purpose === 'task' || hasPorts;
    return saved.container !== undefined || this.#kernel?.hasPort(saved.id) === true;
  }

  /** Never rejects. */
  async delete(attachment: Attachment): Promise<void> {
    const { saved, netns, assigned } = attachment;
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
}
