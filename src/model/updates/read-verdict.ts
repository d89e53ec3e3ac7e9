import type { UpdateStatus } from '../service-model.ts';
import type { UpdateVerdict } from './verdict.ts';

/** Returns what Docker's state alone says. An update has no verdict until the leader has examined it. */
export function verdictOfState(state: string): UpdateVerdict {
  const kind = state.startsWith('rollback') ? ({ isRollback: true } as const) : {};
  if (state.endsWith('paused')) return { state: 'paused', ...kind };
  return { state: state.endsWith('completed') ? 'completed' : 'progressing', ...kind };
}

export const readVerdict = ({ verdict, state }: UpdateStatus): UpdateVerdict =>
  verdict ?? verdictOfState(state);
