import type { SwarmParts } from '../../../agent/swarm/swarm-view.ts';
import type { SwarmEvent } from '../../../api/index.ts';
import { sumOf } from '../../../base/collections.ts';
import { compareNames } from '../../../base/compare-names.ts';
import type { SwarmEdge, SwarmFlows } from '../../../model/policy/index.ts';
import { NAMESPACE_LABEL, type TaskObject } from '../../../model/service-model.ts';
import type { NodeOverview, Overview } from '../../problems/index.ts';
import { HIDDEN_VALUE, publicReason } from '../core/disclosure.ts';
import type { DatedTimeline } from '../core/history.ts';
import {
  type Block,
  type Cell,
  type Fact,
  formatNumber,
  type Table,
  type Tone,
  textOf,
} from '../index.ts';
import type { NodeUsageView } from './remote.ts';

export interface Sources {
  readonly swarm: SwarmParts;
  /** Its texts are those that this client may see. */
  readonly overview: Overview;
  /** The history of the answering node. */
  readonly timeline: DatedTimeline;
  readonly events: readonly SwarmEvent[];
  /** From `excludedTasks`. */
  readonly excluded: ReadonlyMap<string, string>;
  /** From `findFoldedStacks`. */
  readonly foldedStacks: ReadonlySet<string>;
  /** The client has the whole API. Others get names, states and numbers, and of other text only `reasonFor` and `valueFor`. */
  readonly isAdministrator: boolean;
  readonly nowMs: number;
  nameOf(id: string | undefined): string;
  /** Resolves to `undefined` if the node may not be asked, or does not answer. */
  loadOf(node: NodeOverview): Promise<NodeUsageView | undefined>;
  flows(): Promise<SwarmFlows>;
  /** The function gives the verdict that a flow would get by the present labels. */
  flowEvaluator(): Promise<(edge: SwarmEdge) => SwarmEdge['verdict']>;
  /** Only an administrator has it, because a log may hold anything. */
  readonly logOf?: (task: TaskObject) => Promise<readonly string[] | Error>;
}

export const PAGE_ROWS_MAX = 200;
const BYTE_UNITS = { step: 1024, names: ['B', 'KiB', 'MiB', 'GiB', 'TiB'] };

/** An error or message, as this client may see it. */
export const reasonFor = ({ isAdministrator }: Sources, text: string): string =>
  isAdministrator ? text : publicReason(text);

/** The value of a label, or text that contains one, as this client may see it. */
export const valueFor = ({ isAdministrator }: Sources, text: string): Cell =>
  isAdministrator || text === '' ? text : HIDDEN_VALUE;

const STATES: readonly (readonly [Tone, readonly string[]])[] = [
  ['good', ['ready', 'alive', 'direct', 'reachable', 'running', 'healthy', 'connected']],
  ['bad', ['down', 'dead', 'cut', 'unreachable', 'failed', 'rejected', 'orphaned', 'unhealthy']],
  ['muted', ['active', 'unknown', 'left', 'complete', 'completed', 'shutdown', 'remove']],
];

/** States that are not listed are transitional, or need a look. */
export function stateCell(text = ''): Cell {
  return { text, tone: STATES.find(([, states]) => states.includes(text))?.[0] ?? 'warning' };
}

export function shareCell(count: number, total: number): Cell {
  return {
    text: `${count} of ${total}`,
    tone: count >= total ? 'good' : count === 0 ? 'bad' : 'warning',
  };
}

/** Counts the tasks of these services, without those of jobs. */
export function tasksCell(services: Overview['services']): Cell {
  const lasting = services.filter(({ completed }) => completed === undefined);
  const sum = (key: 'running' | 'desired') => sumOf(lasting, (one) => one[key]);
  return shareCell(sum('running'), sum('desired'));
}

export const numberCell = (value: number | null | undefined, unit = ''): string =>
  value == null ? '' : `${formatNumber(value)} ${unit}`.trimEnd();

export const serviceLink = (id: string, text: string): Cell => ({ text, view: `services/${id}` });
export const nodeLink = (id: string, text: string): Cell => ({ text, view: `nodes/${id}` });
/** A label can give a stack any name. Unlike `encodeURIComponent`, this encoding throws for none. */
const encodeName = (name: string) => new URLSearchParams({ '': name }).toString().slice(1);
export const stackLink = (text: string) => ({ text, view: `stacks/${encodeName(text)}` });
export const fleetLink = (text: string) => ({ text, view: `fleets/${encodeName(text)}` });
export const flowsLink = (kind: 'stacks' | 'services', name: string, text: string) => ({
  text,
  view: `flows/${kind}/${encodeName(name)}`,
});

/** Returns the stack of each service by the service's name, and an empty text for a service without one. */
export const stacksOf = ({ services }: Pick<SwarmParts['assignments'], 'services'>) =>
  new Map(services.map(({ name, labels }) => [name, labels[NAMESPACE_LABEL] ?? '']));

export const facts = (all: readonly Fact[]): Block => ({
  kind: 'facts',
  facts: all.filter(([, value]) => textOf(value) !== ''),
});
export const heading = (text: string): Block => ({ kind: 'heading', text });
export const noteBlock = (text: string): Block => ({ kind: 'text', text, tone: 'muted' });

/** Leaves out columns without content, such as those that a worker cannot fill. */
export function table(header: readonly string[], rows: Table['rows'], empty = 'None.'): Table {
  const isUsed = header.map((_, i) => rows.some((row) => textOf(row[i] ?? '') !== ''));
  const used = <Item>(items: readonly Item[]) => items.filter((_, i) => isUsed[i]);
  return { kind: 'table', header: used(header), rows: rows.map(used), empty };
}

/** A table without rows is left out with its heading. */
export const titledTable = (title: string, list: Table): Block[] =>
  list.rows.length > 0 ? [heading(title), list] : [];

/** Sorts rows by their first cell: `web2` before `web10`. */
export const sortByName = (rows: Table['rows']): Table['rows'] =>
  rows.toSorted(([a = ''], [b = '']) => compareNames(textOf(a), textOf(b)));

/** Chooses the largest unit in which `value` is at least 1. */
export function scaleFor(value: number, units: { step: number; names: readonly string[] }) {
  const largest = units.names.findLastIndex((_, i) => value >= units.step ** i);
  const power = Math.max(0, largest);
  return { divisor: units.step ** power, unit: units.names[power]! };
}

/** Writes an amount, or its share of a limit in the limit's unit: "0.5 of 2 GiB". */
export function formatPageBytes(bytes: number, limit?: number): string {
  const { divisor, unit } = scaleFor(limit ?? bytes, BYTE_UNITS);
  const amounts = limit === undefined ? [bytes] : [bytes, limit];
  return `${amounts.map((amount) => formatNumber(amount / divisor)).join(' of ')} ${unit}`;
}

/** Returns a test whether a cell contains the text of the page's filter. */
export function matching(filter: string): (cell: Cell) => boolean {
  const wanted = filter.trim().toLowerCase();
  return (cell) => textOf(cell).toLowerCase().includes(wanted);
}

/** Keeps the first `PAGE_ROWS_MAX` rows of each table that contain `filter`, and the problems that do. */
export function limitRows(blocks: readonly Block[], filter: string): Block[] {
  const isWanted = matching(filter);
  return blocks.flatMap((block): Block | Block[] => {
    if (block.kind === 'text' && block.details !== undefined)
      return [block.text, ...block.details.map(([, cell]) => cell)].some(isWanted) ? block : [];
    if (block.kind !== 'table' || block.rows.length === 0) return block;
    const rows = block.rows.filter((row) => row.some(isWanted));
    const empty = 'No row matches the filter.';
    const limited = { ...block, rows: rows.slice(0, PAGE_ROWS_MAX), empty };
    const more = rows.length - PAGE_ROWS_MAX;
    return more > 0
      ? [limited, noteBlock(`${more} more rows: use the filter to find them.`)]
      : limited;
  });
}
