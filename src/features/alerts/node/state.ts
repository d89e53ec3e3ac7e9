import type { Manager } from '../../../control/index.ts';
import { ONLY_ROW } from '../../../control/store/index.ts';

export const findAlerts = (manager: Manager | undefined) =>
  manager?.group.replica.state.row('alert', ONLY_ROW);
