import type { Channel } from '../../../model/alerts/settings.ts';
import type { AlertRow } from '../../../model/alerts/state.ts';
import { toPublicAlert } from '../wire/message.ts';

/** The API's view of the row. It names each field, so that no URL can get into it. */
export function describeAlerts(row: AlertRow | undefined) {
  const describe = (channel: Channel) => ({
    isConfigured: row?.settings[channel] !== undefined,
    error: row?.errors[channel] || undefined,
  });
  return {
    settings: row && {
      name: row.settings.name,
      format: row.settings.format,
      afterMs: row.settings.afterMs,
      severity: row.settings.severity,
    },
    webhook: describe('webhook'),
    heartbeat: describe('heartbeat'),
    open: row?.open.map(toPublicAlert) ?? [],
  };
}

export type AlertStatus = ReturnType<typeof describeAlerts>;
