import { applyEvent, configure } from '../../../model/backup/state.ts';
import { type CommandOf, change, type Decision } from './decision.ts';
import { ONLY_ROW, type ReadonlyState } from './state.ts';

export function configureBackups(
  state: ReadonlyState,
  { configuration, atMs }: CommandOf<'backup_configure'>,
): Decision {
  const old = state.row('backup', ONLY_ROW);
  const row = configuration && configure(old, configuration, atMs);
  return { id: '', changes: row === old ? [] : [change(state, 'backup', ONLY_ROW, row)] };
}

/** The result's id is the store's version, which every later run exceeds. */
export function advanceBackups(
  state: ReadonlyState,
  { event, atMs }: CommandOf<'backup_event'>,
): Decision {
  const old = state.row('backup', ONLY_ROW);
  const row = old && applyEvent(old, event, atMs, state.version);
  const changes = row === old ? [] : [change(state, 'backup', ONLY_ROW, row)];
  return { id: String(state.version), changes };
}
