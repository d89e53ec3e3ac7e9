import { applyRecord, configure } from '../../../model/alerts/state.ts';
import { type CommandOf, change, type Decision } from './decision.ts';
import { ONLY_ROW, type ReadonlyState } from './state.ts';

export function configureAlerts(
  state: ReadonlyState,
  { configuration }: CommandOf<'alert_configure'>,
): Decision {
  const old = state.row('alert', ONLY_ROW);
  const row = configuration && configure(old, configuration, state.version);
  return { id: '', changes: row === old ? [] : [change(state, 'alert', ONLY_ROW, row)] };
}

export function recordAlerts(
  state: ReadonlyState,
  { record }: CommandOf<'alert_record'>,
): Decision {
  const old = state.row('alert', ONLY_ROW);
  const row = old && applyRecord(old, record);
  return { id: '', changes: row === old ? [] : [change(state, 'alert', ONLY_ROW, row)] };
}
