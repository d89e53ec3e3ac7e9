import { AgentError } from '../../base/error.ts';
import type { DetectedProblem } from '../../model/problem-codes.ts';
import { createProblem } from '../../model/problem-texts.ts';

/** Files without which the store can still be read. */
const REPLACEABLE_FILES = ['identity.json', 'member.json'];
const DAMAGE_CODES = [
  'FILE_DAMAGED',
  'RAFT_STORAGE_CORRUPT',
  'RAFT_STORAGE_KEY',
  'RAFT_SNAPSHOT_MISSING',
  'CONTROL_STORE_CORRUPT',
];

/** Returns `undefined` if the error is not about a damaged file. docs/reference/nodes.md has the procedures. */
export function describeDamage(error: unknown, isManager: boolean): DetectedProblem | undefined {
  if (!(error instanceof AgentError) || !DAMAGE_CODES.includes(error.code)) return undefined;
  const detail: { path?: string; file?: string; damage?: string } = error.detail;
  // The messages of raft end with a general remedy, which `damage` lacks.
  const { path, file = path, damage: cause = error.message } = detail;
  if (!isManager) return createProblem('swarm_state/damaged_worker', { cause });
  const isStoreIntact = REPLACEABLE_FILES.some((name) => file?.endsWith(name));
  return createProblem('swarm_state/damaged_manager', { cause, isStoreIntact });
}
