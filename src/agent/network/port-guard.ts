import { guardDataPort, removeDataPortGuard } from '../../dataplane/io/index.js';
import { INGRESS_IFNAME } from '../host/interfaces.js';
import type { Log } from '../host/log.js';
import type { SavedAttachment } from '../host/state-file.js';

/** Keeps the rules of `guardDataPort` in step with the host's own attachments. */
export class PortGuard {
  readonly #port: number;
  readonly #log: Log;
  readonly #links = new Set<string>();
  /** Serializes all changes. */
  #applied: Promise<void> = Promise.resolve();
  #problems: readonly string[] = [];

  /** @param saved Their interfaces may have outlived the previous agent. */
  constructor(port: number, saved: readonly SavedAttachment[], log: Log) {
    this.#port = port;
    this.#log = log;
    for (const one of saved) if (isOnHost(one)) this.#links.add(one.ifname);
    this.#apply();
  }

  /** Resolves when the attachment's interface may come up. Never rejects. */
  add(attachment: SavedAttachment): Promise<void> {
    if (isOnHost(attachment) && !this.#links.has(attachment.ifname)) {
      this.#links.add(attachment.ifname);
      this.#apply();
    }
    return this.#applied;
  }

  delete(attachment: SavedAttachment): void {
    if (isOnHost(attachment) && this.#links.delete(attachment.ifname)) this.#apply();
  }

  problems(): readonly string[] {
    return this.#problems;
  }

  /** @param forget Also removes the rules. */
  async close(forget: boolean): Promise<void> {
    await this.#applied;
    if (forget) await removeDataPortGuard();
  }

  #apply(): void {
    this.#applied = this.#applied.then(async () => {
      try {
        await guardDataPort(this.#port, [INGRESS_IFNAME, ...this.#links]);
        this.#problems = [];
      } catch (error) {
        const { message } = error as Error;
        this.#log.warn({ error: message }, 'data port is open to tasks');
        this.#problems = [
          `tasks can send to the data port ${this.#port}/udp with a node's address, because its rules were not set (${message}): repair that, and restart the agent`,
        ];
      }
    });
  }
}

function isOnHost({ target, ifname }: SavedAttachment): boolean {
  return target.kind === 'host' && ifname !== INGRESS_IFNAME;
}
