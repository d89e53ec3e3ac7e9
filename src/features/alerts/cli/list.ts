import { formatSpan } from '../../../base/duration.ts';
import { printableLines } from '../../../base/printable.ts';
import type { AgentClient } from '../../../cli/client/agent-client.ts';
import { formatTable, printJson } from '../../../cli/output.ts';
import { formatUtc } from '../../../model/cron.ts';
import type { AlertStatus } from '../core/status.ts';

declare module '../../../cli/client/routes.ts' {
  interface ShoalAnswers {
    'GET alerts': AlertStatus;
    'POST alerts': AlertStatus;
  }
}

function describeChannel({ isConfigured, error }: AlertStatus['webhook'], working: string): string {
  if (!isConfigured) return 'none';
  return error ? `failing: ${error}` : working;
}

export function formatSettings({ settings, webhook, heartbeat }: AlertStatus): string {
  if (settings === undefined) return "Alerts are not configured: see 'shoal alert setup --help'.\n";
  const kinds = settings.severity === 'failure' ? 'failures' : 'failures and warnings';
  return printableLines(`Name:      ${settings.name}
Webhook:   ${describeChannel(webhook, `${settings.format}, for ${kinds} that last ${formatSpan(settings.afterMs)}`)}
Heartbeat: ${describeChannel(heartbeat, webhook.error ? 'paused while the webhook fails' : 'on')}
`);
}

export async function listAlerts(client: AgentClient, flags: { readonly json?: boolean }) {
  const status = await client.call('GET', '/shoal/v1/alerts');
  if (flags.json) return printJson(status);
  const rows = status.open.map((one) => [
    one.severity,
    one.code,
    formatUtc(one.sinceMs),
    one.summary,
  ]);
  process.stdout.write(`${formatTable(['SEVERITY', 'CODE', 'SINCE', 'PROBLEM'], rows)}\n`);
  process.stderr.write(`\n${formatSettings(status)}`);
}
