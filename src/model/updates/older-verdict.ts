/** Derives a verdict from the state and message of an update that has none, as below `VERDICT_LEVEL`. */
import type { UpdateStatus } from '../service-model.ts';
import { readReason } from '../task-reasons.ts';
import type { UpdateFinding, UpdateVerdict } from './verdict.ts';

export function deriveVerdict(state: string, message: string): UpdateVerdict {
  const kind = state.startsWith('rollback') ? ({ isRollback: true } as const) : {};
  const held = readReason('held', message);
  if (held) {
    const finding = { cause: 'server-errors', evidence: held.finding } as const;
    return { state: 'held', ...kind, finding, remedy: held.remedy };
  }
  if (
    readReason('awaitsNodes', message) ??
    readReason('pausedForNodes', message) ??
    readReason('pausedWithRemedy', message)
  )
    return { state: 'held', ...kind, finding: { cause: 'agent-down', evidence: message } };
  const failure = readFailure(message);
  if (state.endsWith('paused'))
    return { state: 'paused', ...kind, ...(failure && { finding: failure }) };
  if (state.endsWith('completed')) return { state: 'completed', ...kind };
  return { state: 'progressing', ...kind, ...(failure && { rolledBackFor: failure }) };
}

function readFailure(evidence: string): UpdateFinding | undefined {
  if (readReason('serverErrors', evidence)) return { cause: 'server-errors', evidence };
  if (readReason('rollbackRefused', evidence)) return { cause: 'rollback-refused', evidence };
  const failed =
    readReason('updatePaused', evidence) ??
    readReason('updateRolledBack', evidence) ??
    readReason('rollbackPaused', evidence);
  return failed && { cause: 'task-failed', evidence, task: failed.task };
}

export const readVerdict = ({ verdict, state, message }: UpdateStatus): UpdateVerdict =>
  verdict ?? deriveVerdict(state, message);
