import { attempt } from '../../base/attempt.ts';
import { requestAgain } from '../../model/endpoint-grants.ts';
import type { ReadonlyState, SnapshotDraft } from '../store/index.ts';

/**
 * Adds the containers and guests that were attached after a snapshot, so that no restored task gets their addresses.
 * The store refuses those whose node or network the snapshot lacks, and the attachments of tasks.
 */
export function keepAttachments(draft: SnapshotDraft, current: ReadonlyState): void {
  for (const row of current.rows('attachment')) {
    const { id, nodeId, key, createdAtMs: atMs } = row;
    if (draft.state.row('attachment', id) !== undefined) continue;
    const request = requestAgain(row, key);
    attempt(() => draft.run({ kind: 'attachment_create', id, nodeId, request, atMs }));
  }
}
