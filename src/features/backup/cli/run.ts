import { setTimeout as sleep } from 'node:timers/promises';
import { printable } from '../../../base/printable.ts';
import { type AgentClient, isAgentUnreachable } from '../../../cli/client/agent-client.ts';
import { unfinished } from '../../../cli/error.ts';
import { formatBytes } from '../../../cli/terminal/units.ts';
import { listUnsaved } from '../core/inventory.ts';
import type { ItemStatus } from '../core/status.ts';
import { formatEvidence } from './evidence.ts';
import { formatInventory } from './inventory.ts';

const POLL_MS = 500;
const AGENT_UNREACHABLE_MS_MAX = 120_000;

function describeResult({ item, success, failure }: ItemStatus): string {
  if (failure || !success) return `${item}: failed: ${failure?.error}`;
  const pause = success.pauseMs ? `, paused for ${Math.ceil(success.pauseMs)} ms` : '';
  return `${item}: saved as ${success.id} (${success.method}, ${formatBytes(success.bytes)}${pause})`;
}

/** The run survives restarts and elections, so waiting for it does too. */
async function pollStatus(client: AgentClient) {
  const deadlineMs = performance.now() + AGENT_UNREACHABLE_MS_MAX;
  for (;;) {
    await sleep(POLL_MS);
    try {
      return await client.call('GET', '/shoal/v1/backup');
    } catch (error) {
      if (!isAgentUnreachable(error) || performance.now() > deadlineMs) throw error;
    }
  }
}

/** Succeeds only if every item was saved by a run that started after the request. */
export async function runBackup(
  client: AgentClient,
  { detach }: { readonly detach?: boolean },
): Promise<void> {
  const before = await client.call('GET', '/shoal/v1/backup');
  const { after } = await client.call('POST', '/shoal/v1/backup/run');
  if (detach) return;
  if (before.state === 'running') process.stderr.write('Waiting for the current run to end.\n');
  const expected = new Set(before.items.map(({ item }) => item));
  const printed = new Set<string>();
  let ownRun: number | undefined;
  for (;;) {
    const status = await pollStatus(client);
    const { state, run, items, maintenanceError } = status;
    if (run > after) ownRun ??= run;
    for (const one of items.filter(({ item, run }) => run > after && !printed.has(item))) {
      printed.add(one.item);
      process.stdout.write(`${printable(describeResult(one))}\n`);
    }
    if (state !== 'idle' && run === (ownRun ?? run)) continue;
    if (items.some(({ item, run }) => expected.has(item) && run <= after))
      throw unfinished(
        'the backup was cancelled by a restore or a new configuration: run it again',
      );
    process.stderr.write(formatEvidence(items) + formatInventory(status));
    const failed = items.filter(({ failure }) => failure).length;
    if (failed > 0)
      throw unfinished(
        `${failed} of ${items.length} items failed; their earlier backups are kept: fix the errors above, and repeat 'shoal backup run'`,
      );
    const unsaved = listUnsaved(status.mounts).length;
    if (unsaved > 0)
      throw unfinished(
        `${unsaved} of ${status.mounts.length} mounts are not saved: include them as the list says, or name them in the label shoal.backup.exclude`,
      );
    if (maintenanceError === undefined) return;
    throw unfinished(
      `all items were saved, but checking or pruning the repository failed: ${maintenanceError}`,
    );
  }
}
