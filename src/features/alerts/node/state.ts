import type { Manager } from '../../../control/index.js';
import { ONLY_ROW } from '../../../control/store/index.js';

export const findAlerts = (manager: Manager | undefined) =>
  manager?.group.replica.state.row('alert', ONLY_ROW);
