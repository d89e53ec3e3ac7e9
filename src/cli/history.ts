import { nearestWord } from '../base/nearest-word.ts';
import { describeActor, describeDetails, type HistoryItem } from '../model/history.ts';
import { readReason } from '../model/task-reasons.ts';
import type { AgentClient } from './client/agent-client.ts';
import type { ShoalCommand } from './command-tree.ts';
import { addOptions, checkLimit, createAgentClient, type FlagValues } from './flags.ts';
import { formatTable, printJson } from './output.ts';
import { warn } from './warn.ts';

const HISTORY_FLAGS = [
  ['--limit <n>', 'maximum number of changes, up to 10000', '100'],
  ['--object <ref>', 'show only this kind of object, id, name, caller or role'],
  ['--all', "also show attachments, ids, the store's commands and full errors"],
  ['--json', 'print all details as JSON'],
] as const;
type HistoryFlags = FlagValues<typeof HISTORY_FLAGS>;

/** The API returns no more entries than this. */
const LIMIT_MAX = '10000';
const OBJECT_KINDS = [
  ...['cluster', 'node', 'network', 'attachment'],
  ...['secret', 'config', 'service', 'task', 'credential', 'request'],
];
const ACTIONS = { create: 'created', update: 'updated', remove: 'removed', refuse: 'refused' };

/** These commands of the store say more than their action. An empty text hides a step that no user has asked for. */
const CHANGES: ReadonlyMap<string, string> = new Map([
  ['cluster_level', 'feature level raised'],
  ['trust_enforce', 'verification of claims started'],
  ['ca_rotation_start', 'CA rotation started'],
  ['ca_rotation_finish', 'CA rotation finished'],
  ['gossip_keys_rotate', 'keys rotated'],
  ['gossip_keys_replace', 'keys replaced'],
  ['encryption_update', 'encryption changed'],
  ['encryption_advance', 'encryption advanced'],
  ['node_create', 'joined'],
  ['node_observe', ''],
  ['node_role', 'role changed'],
  ['ingress_move', 'moved to another subnet'],
  ['gateway_attach', 'gateways changed'],
  ['job_run', 'run started'],
  ['task_move', 'started by a move'],
  ['service_continue', 'update continued anyway'],
  ['service_remove', 'removed'],
  ['service_data', ''],
  ['service_ports', ''],
  ['service_purge', ''],
  ['service_share', ''],
  ['service_status', ''],
  ['service_rollback', 'rolled back after a failure'],
]);

export function historyPathOf(flags: Pick<HistoryFlags, 'limit' | 'object'>) {
  checkLimit(flags.limit);
  const query = new URLSearchParams({ limit: flags.limit });
  if (flags.object !== undefined) query.set('object', flags.object);
  return `/shoal/v1/history?${query}` as const;
}

/** Formats the changes with all their fields, latest last. */
export function formatHistory(items: readonly HistoryItem[]): string {
  return formatTable(
    ['TIME', 'VERSION', 'ACTION', 'OBJECT', 'ID', 'NAME', 'COMMAND', 'NOTE'],
    items.map((item) => [
      new Date(item.atMs).toISOString(),
      String(item.version),
      item.action,
      item.objectKind,
      item.id.slice(0, 12),
      item.name,
      item.by === undefined ? item.kind : `${item.kind} by ${describeActor(item)}`,
      describeDetails(item),
    ]),
  );
}

/** The name of a task ends with its id. */
const shortName = ({ objectKind, name, id }: HistoryItem) =>
  id !== '' && ['task', 'request'].includes(objectKind) ? name.replace(`.${id}`, '') : name;

/** Returns an empty text for a step that no user has asked for. */
function describeEntry(item: HistoryItem): string {
  const { kind, action, objectKind, note } = item;
  if (note !== undefined && ['node', 'task'].includes(objectKind)) return note;
  const verb =
    action === 'access' ? kind.replaceAll('_', ' ') : (CHANGES.get(kind) ?? ACTIONS[action]);
  const details = describeDetails(item);
  return verb && details ? `${verb}: ${details}` : verb;
}

function describeFailure(note: string, count: number): string {
  const failure = readReason('taskNote', note);
  const times = count === 1 ? '' : ` ${count} times`;
  if (failure === undefined) return note + times;
  return `${failure.state}${times}: ${readReason('ofTask', failure.error)?.what ?? failure.error}`;
}

/**
 * Formats the last changes in plain words. A change that repeats the previous one of its object, such as a crash, is
 * counted in the latest row.
 *
 * @param showsAttachments Each task has attachments, which would hide everything else.
 */
export function summarizeHistory(
  items: readonly HistoryItem[],
  limit: number,
  showsAttachments: boolean,
): string {
  type Row = { item: HistoryItem; name: string; change: string; count: number };
  const rows = new Set<Row>();
  const latest = new Map<string, Row>();
  const nodeNames = new Map(
    items.flatMap((one) => (one.objectKind === 'node' ? [[one.id, one.name]] : [])),
  );
  for (const item of items) {
    const kind = item.objectKind;
    const change = describeEntry(item);
    if (change === '' || (kind === 'attachment' && !showsAttachments)) continue;
    // The task of a global service is named after its node's id.
    const name =
      shortName(item).replace(/\w{25}$/, (id) => nodeNames.get(id) ?? id) || item.id.slice(0, 12);
    const before = latest.get(`${kind} ${name}`);
    const repeated = kind === 'task' && before?.change === change ? before : undefined;
    if (repeated !== undefined) rows.delete(repeated);
    const row = { item, name, change, count: (repeated?.count ?? 0) + 1 };
    rows.add(row);
    latest.set(`${kind} ${name}`, row);
  }
  return formatTable(
    ['TIME (UTC)', 'OBJECT', 'BY', 'CHANGE'],
    [...rows]
      .slice(-limit)
      .map(({ item, name, change, count }) => [
        new Date(item.atMs).toISOString().slice(0, 19).replace('T', ' '),
        item.objectKind === 'cluster' ? 'swarm' : `${item.objectKind} ${name}`,
        describeActor(item),
        item.objectKind === 'task' ? describeFailure(change, count) : change,
      ]),
  );
}

const readHistory = (client: AgentClient, flags: Pick<HistoryFlags, 'limit' | 'object'>) =>
  client.call('GET', historyPathOf(flags));

async function warnOfUnknown(client: AgentClient, object: string): Promise<void> {
  const all = await readHistory(client, { limit: LIMIT_MAX });
  const nearest = nearestWord(object, [...new Set([...all.map(shortName), ...OBJECT_KINDS])]);
  const remedy =
    nearest === undefined || nearest === object
      ? 'give a name, an id, or a kind such as node or service'
      : `did you mean ${nearest}?`;
  warn(`the history has no change of ${object}: ${remedy}`, 'nothing_found');
}

async function history(flags: HistoryFlags): Promise<void> {
  checkLimit(flags.limit);
  const { object, json, all } = flags;
  const client = createAgentClient(flags);
  const items = await readHistory(client, json || all ? flags : { ...flags, limit: LIMIT_MAX });
  if (json) return printJson(items);
  if (items.length === 0 && object && !OBJECT_KINDS.includes(object))
    await warnOfUnknown(client, object);
  if (all) return console.log(formatHistory(items));
  const showsAttachments =
    Boolean(object) && items.every((item) => item.objectKind === 'attachment');
  console.log(summarizeHistory(items, Number(flags.limit), showsAttachments));
}

export function addHistoryCommand(program: ShoalCommand): void {
  addOptions(program.command('history'), HISTORY_FLAGS)
    .description('Show who changed or accessed what in the swarm (on a manager)')
    .examples(
      'shoal history',
      'shoal history --object node2 --limit 20',
      'shoal history --object network --json',
    )
    .agentAction(history);
}
