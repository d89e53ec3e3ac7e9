/**
 * Decides what clients without a login learn from errors and messages. Those quote commands, paths and variables in
 * more ways than could be removed, so none of their text is passed on: it only selects a public form from the
 * tables of `model/task-reasons.ts`.
 */

import { writeSentence } from '../../../base/sentence.ts';
import {
  CAUSES,
  DATA_WAITS,
  findCauses,
  joinObstacles,
  type NodeObstacle,
  OBSTACLES,
  readReason,
  readUnplaced,
  type Unplaced,
  type Wording,
  writeNoNode,
  writeReason,
} from '../../../model/task-reasons.ts';
import type { Cell } from './page.ts';

/** Stands for a value that a user has given. */
export const HIDDEN_VALUE: Cell = { text: "shown by 'shoal ui'", tone: 'muted' };
const UNKNOWN = "the reason is shown by 'shoal ui'";

/** The message of a task that makes progress is its state. */
const STATE_MESSAGES: ReadonlySet<string> = new Set([
  '',
  'accepted',
  'preparing',
  'prepared',
  'starting',
  'started',
  'finished',
  'shutdown',
]);

const publicForm = ({ text = '', shown = text }: Wording) => shown;

function publicObstacle({ code, fields: { nodes, count } }: NodeObstacle): string {
  return writeSentence(publicForm(OBSTACLES[code]), { nodes, count });
}

function publicUnplaced({ code, obstacles: found }: Unplaced): string {
  const obstacles = joinObstacles(found.map(publicObstacle));
  if (code === 'ownNode') return obstacles;
  if (code === 'noNode') return writeNoNode(obstacles);
  return writeSentence(DATA_WAITS[code].shown, { obstacles: obstacles || 'for another reason' });
}

/**
 * The public form of an error or message of a task, a service, an update or a port.
 *
 * @param unknown Stands for a text without a known cause.
 */
export function publicReason(whole: string, unknown = UNKNOWN): string {
  const text = readReason('lastFailure', whole)?.error ?? whole;
  if (STATE_MESSAGES.has(text)) return text;
  const unplaced = readUnplaced(readReason('blocked', text)?.error ?? text);
  if (unplaced !== undefined) return publicUnplaced(unplaced);
  const [code] = findCauses(text);
  const shown = code === undefined ? unknown : publicForm(CAUSES[code]);
  const { exitCode = '', cause } = readReason('exit', text) ?? {};
  if (!/^-?\d{1,3}$/.test(exitCode)) return shown;
  return writeReason('exit', { exitCode, cause: cause ? `: ${shown}` : '' });
}

/** The public form of the note of a task in the history. */
export function publicTaskNote(note: string, unknown = UNKNOWN): string {
  const { state = '', error = '' } = readReason('taskNote', note) ?? {};
  if (!['failed', 'rejected', 'orphaned'].includes(state)) return publicReason(note, unknown);
  return writeReason('taskNote', { state, error: publicReason(error, unknown) });
}

const NODE_CAUSES = {
  damaged: 'a stored file is damaged',
  removed: 'the node was removed from its swarm',
  expired: 'a certificate has expired',
  full: 'the disk is full',
  other: 'the node is not active in its swarm',
};

/** The public form of the error of a node. One that still joins has no cause, but may quote TLS or the kernel. */
export function publicNodeError(text: string, cause?: 'damaged' | 'removed'): string {
  const quoted = /expired/i.test(text) ? 'expired' : /ENOSPC/.test(text) ? 'full' : 'other';
  return `${NODE_CAUSES[cause ?? quoted]}: 'shoal status' has the details`;
}
