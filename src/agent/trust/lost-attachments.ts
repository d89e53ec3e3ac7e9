import { errorMessage } from '../../base/error.js';
import { addHousekeeping } from '../../base/io/housekeeping.js';
import { withoutPrefix } from '../../base/ip-address.js';
import type { Logger } from '../../base/logger.js';
import type { Assignments, ManagerSession } from '../../control/index.js';
import { localIdOf, REATTACHED_KEY } from '../../model/endpoint-grants.js';
import type { SavedAttachment } from '../host/state-file.js';

const RETRY_MS = 30_000;
/** The managers derive a MAC with this prefix from the address, and do not accept a request for one. */
const DERIVED_MAC = '02:42:';

export interface LostAttachmentsOptions {
  readonly session: Pick<ManagerSession, 'attach' | 'detach' | 'hasQuorum' | 'isConfirmed'>;
  readonly log: Pick<Logger, 'warn'>;
  assignments(): Pick<Assignments, 'cluster' | 'attachments'>;
  /** The attachments that were requested through this node's API. */
  saved(): readonly SavedAttachment[];
}

/**
 * A restored snapshot lacks the containers and guests that were attached after it, so their grants are withdrawn. This
 * requests their addresses again, without touching their interfaces, and releases them after a detach.
 */
export class LostAttachments {
  readonly close = addHousekeeping(() => {
    this.#requested.clear();
    this.update();
  }, RETRY_MS);
  readonly #options: LostAttachmentsOptions;
  readonly #requested = new Set<string>();

  constructor(options: LostAttachmentsOptions) {
    this.#options = options;
  }

  update(): void {
    const { session, assignments, saved } = this.#options;
    const { cluster, attachments } = assignments();
    if (!cluster.enforcesTrust || !session.isConfirmed || !session.hasQuorum) return;
    const unmatched = new Map(attachments.map((row) => [localIdOf(row), row]));
    for (const { id, networkId, addresses, name, aliases, mac } of saved()) {
      if (unmatched.delete(id)) continue;
      this.#request(id, () =>
        session.attach({
          key: REATTACHED_KEY + id,
          network: networkId,
          addresses: addresses.map(withoutPrefix),
          name,
          aliases,
          ...(!mac.startsWith(DERIVED_MAC) && { mac }),
        }),
      );
    }
    for (const [localId, { id }] of unmatched)
      if (localId !== id) this.#request(id, () => session.detach(id));
  }

  #request(attachment: string, send: () => Promise<unknown>): void {
    if (this.#requested.has(attachment)) return;
    this.#requested.add(attachment);
    send().catch((error) =>
      this.#options.log.warn(
        { attachment, error: errorMessage(error) },
        'attachment not reconciled with the managers: retrying',
      ),
    );
  }
}
