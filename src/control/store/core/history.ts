import { type TaskObject, taskName } from '../../../model/service-model.js';
import type { NodeObject } from '../../../model/swarm-model.js';
import { writeReason } from '../../../model/task-reasons.js';
import type { CommandBody, SingleCommand } from './command.js';
import type { TableName } from './rows.js';
import type { StoreChange } from './state.js';

const HISTORY_MAX = 10_000;
/** Trimming copies the array, so it waits for this many entries beyond the limit. */
const HISTORY_SLACK = 500;

export type HistoryObjectKind =
  | 'cluster'
  | 'node'
  | 'network'
  | 'attachment'
  | 'secret'
  | 'config'
  | 'credential'
  | 'service'
  | 'task';

/** One object changed by one command. Never contains secrets or keys. */
export interface HistoryEntry {
  /** The store's version after the command. */
  readonly version: number;
  readonly atMs: number;
  readonly kind: CommandBody['kind'];
  readonly action: 'create' | 'update' | 'remove';
  readonly objectKind: HistoryObjectKind;
  readonly id: string;
  readonly name: string;
  /**
   * State change of a node (`ready → down (heartbeat failure)`), or the reason a task failed.
   */
  readonly note?: string;
  /** Initiator of the command, if known. */
  readonly by?: string;
}

const OBJECT_KINDS: Readonly<Record<TableName, HistoryObjectKind | undefined>> = {
  cluster: 'cluster',
  secrets: 'cluster',
  node: 'node',
  network: 'network',
  cursor: undefined,
  attachment: 'attachment',
  secret: 'secret',
  config: 'config',
  service: 'service',
  task: 'task',
  removed: undefined,
  pin: undefined,
  acme: undefined,
  certificate: undefined,
  stack: undefined,
  credential: 'credential',
};

/** The most recent changes; identical on every manager. */
export class History {
  #entries: HistoryEntry[] = [];

  add(version: number, command: SingleCommand, changes: readonly StoreChange[]): void {
    for (const change of changes) {
      const entry = entryOf(version, command, change);
      // The cluster and its secrets are two rows but one object.
      const last = this.#entries.at(-1);
      if (entry === undefined || (entry.objectKind === 'cluster' && isSameChange(entry, last)))
        continue;
      this.#entries.push(entry);
    }
    if (this.#entries.length >= HISTORY_MAX + HISTORY_SLACK)
      this.#entries = this.#entries.slice(-HISTORY_MAX);
  }

  /** Oldest first. */
  entries(): readonly HistoryEntry[] {
    return this.#entries.slice(-HISTORY_MAX);
  }

  replace(entries: readonly HistoryEntry[]): void {
    this.#entries = entries.slice(-HISTORY_MAX);
  }
}

function isSameChange(entry: HistoryEntry, last: HistoryEntry | undefined): boolean {
  return last?.objectKind === entry.objectKind && last.version === entry.version;
}

function entryOf(
  version: number,
  command: SingleCommand,
  change: StoreChange,
): HistoryEntry | undefined {
  const objectKind = OBJECT_KINDS[change.table];
  // A frequent job would displace all other entries.
  const isOfRun = ['job_due', 'job_rewind', 'job_end'].includes(command.kind);
  if (objectKind === undefined || isOfRun || !isRecorded(change)) return undefined;
  const note = noteOf(change);
  return {
    version,
    atMs: command.atMs,
    kind: command.kind,
    action:
      change.before === undefined ? 'create' : change.after === undefined ? 'remove' : 'update',
    objectKind,
    ...identityOf(change),
    ...(note !== undefined && { note }),
    ...(command.by !== undefined && { by: command.by }),
  };
}

/**
 * Omits session changes of nodes and progress of tasks, which are frequent and not worth keeping.
 * Only failures of tasks are recorded.
 */
function isRecorded(change: StoreChange): boolean {
  if (change.table === 'task') return hasFailed(change.after) && !hasFailed(change.before);
  if (change.table !== 'node' || change.before === undefined || change.after === undefined)
    return true;
  return withoutSession(change.before) !== withoutSession(change.after);
}

function hasFailed(task: TaskObject | undefined): boolean {
  const state = task?.status.state;
  return state === 'failed' || state === 'rejected' || state === 'orphaned';
}

function withoutSession(node: NodeObject): string {
  const { version: _, updatedAtMs: __, session: ___, ...rest } = node;
  return JSON.stringify(Object.entries(rest).sort(([a], [b]) => (a < b ? -1 : 1)));
}

function identityOf(change: StoreChange): { readonly id: string; readonly name: string } {
  if (change.table === 'secrets') return { id: change.key, name: '' };
  if (change.table === 'task') {
    const task = change.after ?? change.before;
    return { id: change.key, name: task === undefined ? '' : taskName(task) };
  }
  const row = change.after ?? change.before;
  if (row === undefined) return { id: change.key, name: '' };
  if ('spec' in row) {
    const hostname = 'description' in row ? row.description.hostname : '';
    return { id: 'id' in row ? row.id : change.key, name: row.spec.name || hostname };
  }
  return { id: change.key, name: 'name' in row ? row.name : '' };
}

function noteOf(change: StoreChange): string | undefined {
  if (change.table === 'node') return nodeNoteOf(change.before, change.after);
  if (change.table !== 'task' || change.after === undefined) return undefined;
  const { state, message, error = message } = change.after.status;
  return writeReason('taskNote', { state, error });
}

function nodeNoteOf(
  before: NodeObject | undefined,
  after: NodeObject | undefined,
): string | undefined {
  if (before === undefined || after === undefined || before.state === after.state) return undefined;
  const reason = after.stateMessage === '' ? '' : ` (${after.stateMessage})`;
  return writeReason('nodeNote', { before: before.state, after: after.state + reason });
}
