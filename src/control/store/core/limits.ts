import { invalid } from './refuse.ts';

/** Replicas of the whole swarm. A task table of this size, with the ended tasks kept as history, counts as full. */
export const TASKS_MAX = 65_536;
export const ATTACHMENTS_PER_NODE_MAX = 4_096;
/** Every manager keeps all specs in memory, and lists return them in full. */
const SPEC_CHARS_MAX = 65_536;

/** @throws SwarmError `SWARM_INVALID` with `message` if the spec is too large as JSON. */
export function checkSpecSize(spec: object, message: string, charsMax = SPEC_CHARS_MAX): void {
  if (JSON.stringify(spec).length > charsMax) throw invalid(message);
}
