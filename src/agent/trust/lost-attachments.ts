import { errorMessage } from '../../base/error.ts';
import { addHousekeeping } from '../../base/io/housekeeping.ts';
import type { Logger } from '../../base/logger.ts';
import type { Assignments, ManagerSession } from '../../control/index.ts';
import { localIdOf, REATTACHED_KEY, requestAgain } from '../../model/endpoint-grants.ts';
import type { SavedAttachment } from '../host/state-file.ts';

const RETRY_MS = 30_000;

export interface LostAttachmentsOptions {
  readonly session: Pick<ManagerSession, 'attach' | 'detach' | 'hasQuorum' | 'isConfirmed'>;
  readonly log: Pick<Logger, 'warn'>;
  assignments(): Pick<Assignments, 'attachments'>;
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
    const { attachments } = assignments();
    if (!session.isConfirmed || !session.hasQuorum) return;
    const unmatched = new Map(attachments.map((row) => [localIdOf(row), row]));
    for (const one of saved())
      if (!unmatched.delete(one.id))
        this.#request(one.id, () => session.attach(requestAgain(one, REATTACHED_KEY + one.id)));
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
