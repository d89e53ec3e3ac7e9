import { printable } from '../../../base/printable.ts';
import type { AgentClient } from '../../../cli/client/agent-client.ts';
import { formatTable, printJson } from '../../../cli/output.ts';
import { formatBytes } from '../../../cli/terminal/units.ts';
import { formatUtc } from '../../../model/cron.ts';
import type { Backup } from '../core/catalog.ts';
import { formatRetention } from '../core/retention.ts';
import type { BackupStatus, ItemStatus } from '../core/status.ts';
import { formatVerification } from '../core/verification.ts';
import { operate } from './client.ts';
import { formatEvidence } from './evidence.ts';
import { formatInventory } from './inventory.ts';

export function formatSettings({
  settings,
  state,
  nextRunMs,
  maintenanceError,
  rotation,
}: BackupStatus): string {
  if (settings === undefined)
    return "Backups are not configured: see 'shoal backup setup --help'.\n";
  const next = nextRunMs === undefined ? 'only on request' : formatUtc(nextRunMs);
  const lines = [
    `Repository: ${settings.repository}`,
    `Schedule:   ${settings.schedule} (${settings.timezone})`,
    `Next run:   ${state === 'idle' ? next : 'in progress'}`,
    `Retention:  ${formatRetention(settings.keep)}`,
    `Verify:     ${formatVerification(settings.verify, rotation)}`,
    ...(maintenanceError === undefined ? [] : [`Error:      ${maintenanceError}`]),
  ];
  return lines.map((line) => `${printable(line)}\n`).join('');
}

function describeState({ success, failure, isOverdue }: ItemStatus): string {
  if (failure) return `failed: ${failure.error}`;
  if (isOverdue) return 'overdue';
  if (success?.doubt) return `doubtful: ${success.doubt}`;
  return success ? 'ok' : 'no backup';
}

export async function listBackups(
  client: AgentClient,
  flags: { readonly all?: boolean; readonly json?: boolean },
): Promise<void> {
  if (flags.all) {
    const { backups } = await operate<{ backups: Backup[] }>(client, '/shoal/v1/backup/list');
    if (flags.json) return printJson(backups);
    const rows = backups.map((one) => [
      one.id,
      one.item,
      formatUtc(one.atMs),
      one.doubt ? `${one.method} (${one.doubt})` : one.method,
      formatBytes(one.bytes),
      one.dataSnapshot.slice(0, 8),
    ]);
    process.stdout.write(
      `${formatTable(['ID', 'ITEM', 'TIME', 'METHOD', 'SIZE', 'RESTIC SNAPSHOT'], rows)}\n`,
    );
    return;
  }
  const status = await client.call('GET', '/shoal/v1/backup');
  if (flags.json) return printJson(status);
  const rows = status.items.map((one) => [
    one.item,
    one.hostname ?? '-',
    one.success ? formatUtc(one.success.atMs) : 'never',
    one.success?.method ?? '-',
    formatBytes(one.success?.bytes),
    describeState(one),
  ]);
  process.stdout.write(
    `${formatTable(['ITEM', 'NODE', 'LAST SUCCESS', 'METHOD', 'SIZE', 'STATE'], rows)}\n`,
  );
  const inventory = formatEvidence(status.items) + formatInventory(status);
  process.stderr.write(`${inventory && `${inventory}\n`}${formatSettings(status)}`);
}
