import { errorMessage } from '../../../../base/error.js';
import { printable } from '../../../../base/printable.js';
import type { AgentClient } from '../../../../cli/client/agent-client.js';
import { unfinished, usage } from '../../../../cli/error.js';
import { readLabel } from '../../../../model/labels.js';
import type { SwarmVolumes } from '../../../../model/volumes.js';
import { findAnswering, findPins } from '../../../volumes/cli/inventory.js';
import { operate } from '../../cli/client.js';
import { describeChanges } from '../../core/changes.js';
import { describeOmission, explainIncomplete } from '../core/omissions.js';
import { nameItem, type Replica } from '../core/pin-changes.js';
import {
  type Omission,
  PARTIAL_RESTORE_LEVEL,
  type RestoreRequest,
  type RestoreResult,
} from '../wire/requests.js';
import { awaitStart } from './await-start.js';

interface RestoreFlags {
  readonly backup?: string;
  readonly node?: string;
  readonly scratch?: boolean;
  readonly exclude?: readonly string[];
}

const say = (line: string) => process.stdout.write(`${printable(line)}\n`);

export async function restoreService(
  client: AgentClient,
  reference: string,
  flags: RestoreFlags,
): Promise<void> {
  const all = (await client.call('GET', '/shoal/v1/volumes')) as SwarmVolumes;
  const nodeId = flags.node === undefined ? undefined : findAnswering(all, flags.node).id;
  const globals = await findGlobalReplicas(client, reference, nodeId);
  const pins: readonly Replica[] = globals.length > 0 ? globals : findPins(all, reference);
  if (pins.length === 0)
    throw usage(
      `'${reference}' is not a pinned service or replica: see 'shoal backup ls', or deploy it first`,
    );
  if (pins.length > 1 && flags.backup !== undefined)
    throw usage(
      `a backup belongs to one replica, so --backup cannot restore several: name one of ${pins.map(nameItem).join(', ')}`,
    );
  const { backup, exclude, scratch: isDrill } = flags;
  const level = exclude && (await client.call('GET', '/shoal/v1/status')).featureLevel?.current;
  if (exclude && (level ?? 0) < PARTIAL_RESTORE_LEVEL)
    throw usage(`--exclude needs feature level ${PARTIAL_RESTORE_LEVEL}: upgrade all managers`);
  const errors = [];
  for (const pin of pins) {
    const item = nameItem(pin);
    const incomplete = await restoreItem(client, { item, backup, nodeId, isDrill, exclude });
    if (incomplete) errors.push(`${item} ${incomplete}`);
  }
  if (!isDrill) {
    const starts = await Promise.allSettled(pins.map((pin) => awaitStart(client, pin)));
    for (const one of starts) if (one.status === 'rejected') errors.push(errorMessage(one.reason));
  }
  if (errors.length > 0) throw unfinished(printable(errors.join('; ')));
}

/** A global service has no pins. Given its name, `--node` selects the replica on that node. */
async function findGlobalReplicas(
  client: AgentClient,
  reference: string,
  wanted: string | undefined,
) {
  const { items } = await client.call('GET', '/shoal/v1/backup');
  const listed = items.flatMap(({ item, service, nodeId }): Replica | [] => {
    if (service === undefined || nodeId === undefined || item !== `${service}.${nodeId}`) return [];
    const isNamed = item === reference || (service === reference && nodeId === (wanted ?? nodeId));
    return isNamed ? { service, slot: 0, nodeId } : [];
  });
  if (listed.length > 0 || wanted === undefined) return listed;
  // A replica becomes an item only when it has run, which it may be unable to do without its data.
  const spec = (await client.find(`/services/${encodeURIComponent(reference)}`))?.Spec;
  const isGlobal = spec?.Mode?.Global ?? spec?.Mode?.GlobalJob;
  const isSaved = isGlobal && readLabel('shoal.backup.per-node', spec?.Labels ?? {});
  return isSaved ? [{ service: reference, slot: 0, nodeId: wanted }] : [];
}

/** Returns an error's text if data was left out that the user has not excluded. */
export async function restoreItem(
  client: AgentClient,
  request: RestoreRequest,
): Promise<string | undefined> {
  const { item, isDrill } = request;
  say(`${item}: restoring`);
  const {
    backup,
    atMs,
    hostname,
    kept,
    unfilled,
    omitted,
    unrestored,
    changes,
    restarted,
    warnings,
  } = await operate<RestoreResult>(client, '/shoal/v1/backup/restore', request);
  say(`${item}: restored backup ${backup} of ${new Date(atMs).toISOString()} on ${hostname}`);
  for (const what of unrestored ?? []) say(`${item}: warning: could not restore ${what}`);
  for (const text of warnings ?? []) say(`${item}: warning: ${text}`);
  if (changes?.count) say(`${item}: warning: ${printable(describeChanges(changes))}`);
  const omissions = omitted ?? unfilled.map((source): Omission => ({ source, cause: 'empty' }));
  for (const one of omissions) say(`${item}: ${describeOmission(one)}`);
  for (const name of restarted ?? [])
    say(`${item}: ${name} mounts some of this data too, and restarts on the restored files`);
  for (const name of kept)
    say(`${item}: ${isDrill ? 'the scratch volume is' : 'the replaced data is kept as'} ${name}`);
  return explainIncomplete(omissions);
}
