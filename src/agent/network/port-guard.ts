import { guardDataPort, type HostState } from '../../dataplane/host/index.js';
import { INGRESS_IFNAME } from '../host/interfaces.js';
import type { SavedAttachment } from '../host/state-file.js';

/** Keeps the rules of `guardDataPort` in step with the host's own attachments. */
export class PortGuard {
  readonly #host: HostState;
  readonly #port: number;
  readonly #links = new Set<string>();
  #applied: Promise<unknown>;

  /** @param saved Their interfaces may have outlived the previous agent. */
  constructor(host: HostState, port: number, saved: readonly SavedAttachment[]) {
    this.#host = host;
    this.#port = port;
    for (const one of saved) if (isOnHost(one)) this.#links.add(one.ifname);
    this.#applied = this.#declare();
  }

  /** Resolves when the attachment's interface may come up. Never rejects. */
  async add(attachment: SavedAttachment): Promise<void> {
    if (isOnHost(attachment) && !this.#links.has(attachment.ifname)) {
      this.#links.add(attachment.ifname);
      this.#applied = this.#declare();
    }
    await this.#applied;
  }

  delete(attachment: SavedAttachment): void {
    if (isOnHost(attachment) && this.#links.delete(attachment.ifname))
      this.#applied = this.#declare();
  }

  #declare(): Promise<unknown> {
    return guardDataPort(this.#host, this.#port, [INGRESS_IFNAME, ...this.#links]);
  }
}

function isOnHost({ target, ifname }: SavedAttachment): boolean {
  return target.kind === 'host' && ifname !== INGRESS_IFNAME;
}
