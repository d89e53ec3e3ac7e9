import type { SwarmEvent } from '../../api/index.js';
import {
  type Block,
  type Cell,
  formatNumber,
  type Table,
  type Tone,
  textOf,
} from '../../observe/index.js';
import type { ActiveSwarm } from '../swarm/active-swarm.js';
import { HIDDEN_VALUE, publicReason } from './disclosure.js';
import type { FlowRates } from './flow-rates.js';

/** The views are made from these sources. */
export interface Sources {
  readonly swarm: ActiveSwarm;
  readonly ports: ReturnType<ActiveSwarm['ingress']['stats']>['ports'];
  readonly rates: FlowRates;
  readonly events: readonly SwarmEvent[];
  /** From `excludedTasks`. */
  readonly excluded: ReadonlyMap<string, string>;
  /** The client has the whole API. Others get names, states and numbers, and of other text only `reasonFor` and `valueFor`. */
  readonly isAdministrator: boolean;
  readonly nowMs: number;
  /** The host name of a node. */
  nameOf(id: string | undefined): string;
}

export const ROWS_MAX = 200;

/** An error or message, as this client may see it. */
export const reasonFor = ({ isAdministrator }: Sources, text: string): string =>
  isAdministrator ? text : publicReason(text);

/** The value of a label, or text that contains one, as this client may see it. */
export const valueFor = ({ isAdministrator }: Sources, text: string): Cell =>
  isAdministrator || text === '' ? text : HIDDEN_VALUE;

const STATES: readonly (readonly [Tone, readonly string[]])[] = [
  ['good', ['ready', 'alive', 'direct', 'reachable', 'running', 'healthy', 'connected']],
  ['bad', ['down', 'dead', 'unreachable', 'failed', 'rejected', 'orphaned', 'unhealthy']],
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

export const numberCell = (value: number | null | undefined, unit = ''): string =>
  value == null ? '' : `${formatNumber(value)} ${unit}`.trimEnd();

export const serviceLink = (id: string, text: string): Cell => ({ text, view: `services/${id}` });
export const heading = (text: string): Block => ({ kind: 'heading', text });
export const note = (text: string): Block => ({ kind: 'text', text, tone: 'muted' });

/** Leaves out columns without content, such as those that a worker cannot fill. */
export function table(header: readonly string[], rows: Table['rows'], empty = 'None.'): Table {
  const isUsed = header.map((_, i) => rows.some((row) => textOf(row[i] ?? '') !== ''));
  const used = <Item>(items: readonly Item[]) => items.filter((_, i) => isUsed[i]);
  return { kind: 'table', header: used(header), rows: rows.map(used), empty };
}

const NAMES = new Intl.Collator('en', { numeric: true });

/** Sorts rows by their first cell: `web2` before `web10`. */
export const byName = (rows: Table['rows']): Table['rows'] =>
  rows.toSorted(([a = ''], [b = '']) => NAMES.compare(textOf(a), textOf(b)));

export function formatAge(ms: number): string {
  const seconds = Math.max(Math.round(ms / 1000), 0);
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172_800
    ? `${Math.floor(seconds / 3600)} h`
    : `${Math.floor(seconds / 86_400)} days`;
}

/** Keeps the first `ROWS_MAX` rows of each table that contain `filter`. */
export function limitRows(blocks: readonly Block[], filter: string): Block[] {
  const wanted = filter.trim().toLowerCase();
  return blocks.flatMap((block) => {
    if (block.kind !== 'table' || block.rows.length === 0) return block;
    const rows = block.rows.filter((row) =>
      row.some((cell) => textOf(cell).toLowerCase().includes(wanted)),
    );
    const limited = {
      ...block,
      rows: rows.slice(0, ROWS_MAX),
      empty: 'No row matches the filter.',
    };
    return rows.length <= ROWS_MAX
      ? limited
      : [limited, note(`${rows.length - ROWS_MAX} more rows: use the filter to find them.`)];
  });
}
