import { sumOf } from '../../base/collections.ts';
import { compareNames } from '../../base/compare-names.ts';
import type { FullScreenView } from '../../cli/terminal/full-screen.ts';
import {
  alignColumns,
  type Line,
  measureTable,
  plain,
  type Span,
  toned,
} from '../../cli/terminal/lines.ts';
import type { Size } from '../../cli/terminal/streams.ts';
import { formatBytes, formatCount, formatPercent } from '../../cli/terminal/units.ts';
import {
  listWords,
  type Overview,
  REQUEST_COLUMNS,
  type RequestOverview,
} from '../problems/index.ts';
import { SEVERITY_TONES } from '../status/problem-lines.ts';
import { layOutVerdict } from '../status/screen.ts';
import { addFigures, type Load, type LoadRow } from './load.ts';

export const TABLES = ['services', 'tasks', 'nodes', 'requests'] as const;
export type TopTableName = (typeof TABLES)[number];

/** Each order has its key on the keyboard, and the figure of which the largest comes first. */
const SORTS = {
  cpu: { key: 'c', figure: (row) => row.cpuCores && row.cpuCores / (row.cpuCount ?? 1) },
  memory: { key: 'm', figure: (row) => row.memoryBytes },
  flows: { key: 'f', figure: (row) => row.perSecond ?? row.flowsPerSecond },
  failures: { key: 'e', figure: (row) => row.counts?.['5xx'] ?? row.failuresPerSecond },
  bytes: { key: 'b', figure: (row) => (row.rxBytesPerSecond ?? 0) + (row.txBytesPerSecond ?? 0) },
  name: { key: 'n', figure: () => 0 },
} satisfies Record<string, { key: string; figure(row: SortedRow): number | undefined }>;
type SortedRow = LoadRow & Partial<RequestOverview & { cpuCount: number }>;
export type Sort = keyof typeof SORTS;
export const SORT_NAMES = Object.keys(SORTS) as readonly Sort[];

const KEYS = 'sort: c cpu, m memory, f flows, e failures, b bytes, n name, r reverse | q quit';

const TURNS = new Map(Object.entries({ tab: 1, right: 1, left: TABLES.length - 1 }));
const NO_FIGURE = /^(?:-|0B?)$/;

interface Column<Row> {
  readonly title: string;
  readonly sort?: Sort;
  readonly isText?: boolean;
  cell(row: Row): Span;
}

const figure = (title: string, sort: Sort, cell: Column<LoadRow>['cell']) => ({
  title,
  sort,
  cell,
});
const named = (title: string) => ({ ...figure(title, 'name', (row) => row.name), isText: true });
const FLOWS = figure('FLOWS/S', 'flows', (row) => formatCount(row.flowsPerSecond));
const FAILURES = figure('FAIL/S', 'failures', ({ failuresPerSecond: rate }) =>
  toned(formatCount(rate), rate ? 'bad' : undefined),
);
const TRAFFIC = [
  figure('RX/S', 'bytes', (row) => formatBytes(row.rxBytesPerSecond)),
  figure('TX/S', 'bytes', (row) => formatBytes(row.txBytesPerSecond)),
];
const CPU = figure('CPU', 'cpu', (row) => formatPercent(row.cpuCores));
const MEMORY = figure('MEMORY', 'memory', (row) => formatBytes(row.memoryBytes));

function shareCell(used: number | undefined, total: number | undefined): Span {
  const share = used === undefined || !total ? undefined : used / total;
  return toned(formatPercent(share), (share ?? 0) >= 0.9 ? 'warning' : undefined);
}

const COLUMNS: { readonly [Name in TopTableName]: readonly Column<Load[Name][number]>[] } = {
  services: [
    named('SERVICE'),
    {
      title: 'TASKS',
      cell: ({ running, desired }) =>
        toned(`${running}/${desired}`, running < desired ? 'warning' : undefined),
    },
    FLOWS,
    FAILURES,
    { title: 'OPEN', cell: (row) => formatCount(row.openFlows) },
    ...TRAFFIC,
    CPU,
    MEMORY,
  ],
  tasks: [
    named('TASK'),
    { title: 'NODE', isText: true, cell: (row) => row.node },
    ...TRAFFIC,
    CPU,
    MEMORY,
    { title: 'OF LIMIT', cell: (row) => shareCell(row.memoryBytes, row.memoryLimitBytes) },
  ],
  nodes: [
    {
      ...named('NODE'),
      cell: ({ name, state }) => (state === 'ready' ? name : toned(`${name} (${state})`, 'bad')),
    },
    { title: 'TASKS', cell: (row) => formatCount(row.tasks) },
    FLOWS,
    FAILURES,
    ...TRAFFIC,
    { ...CPU, cell: (row) => shareCell(row.cpuCores, row.cpuCount) },
    MEMORY,
    { title: 'OF RAM', cell: (row) => shareCell(row.memoryBytes, row.memoryTotalBytes) },
  ],
  requests: [
    named('SERVICE'),
    ...REQUEST_COLUMNS.map(({ title, cell }) => ({
      title: title.toUpperCase(),
      cell: (row: RequestOverview) => ({ tone: undefined, ...cell(row) }),
    })),
  ],
};

export interface SortOrder {
  readonly sort: Sort;
  readonly isReversed: boolean;
}

/** Lays out the header and the rows from `from` up to `to`. */
export function layOutLoad(
  load: Load,
  table: TopTableName,
  { sort, isReversed }: SortOrder,
  width: number,
  [from, to] = [0, Number.POSITIVE_INFINITY],
): Line[] {
  const columns: readonly Column<LoadRow>[] = COLUMNS[table];
  const rank = (row: LoadRow) => SORTS[sort].figure(row) ?? -1;
  const rows = (load[table] as readonly LoadRow[]).toSorted(
    (a, b) => (rank(b) - rank(a) || compareNames(a.name, b.name)) * (isReversed ? -1 : 1),
  );
  // Figures have room for their usual size, so that the columns stay in place between samples.
  const title = (column: Column<LoadRow>) =>
    toned(
      column.isText
        ? column.title
        : column.title.padStart(column.sort === 'bytes' || column.sort === 'memory' ? 7 : 4),
      column.sort === sort ? 'strong' : 'muted',
    );
  const fill = (shown: typeof columns) => [
    shown.map(title),
    ...rows.slice(from, to).map((row) => shown.map((column) => column.cell(row))),
  ];
  // Columns that say nothing give their room to the names.
  let shown = columns;
  for (const column of columns.filter((one) => !one.isText && one.sort !== sort)) {
    if (measureTable(fill(shown)) <= width) break;
    if (rows.every((row) => NO_FIGURE.test(plain(column.cell(row)))))
      shown = shown.filter((one) => one !== column);
  }
  return alignColumns(fill(shown), width, (at) => !shown[at]?.isText);
}

/** Lays out the verdict, the worst failure or warning, and the totals. */
export function layOutSummary(overview: Overview, load: Load): Line[] {
  const problem = overview.problems.find(({ severity }) => severity !== 'note');
  const total = addFigures(load.nodes);
  const sum = (key: 'cpuCount' | 'memoryTotalBytes') =>
    sumOf(load.nodes, (node) => node[key]) || undefined;
  const totals = [
    `${formatCount(total.flowsPerSecond)} flows/s, ${formatCount(total.failuresPerSecond)} failures/s, CPU `,
    shareCell(total.cpuCores, sum('cpuCount')),
    ` of ${formatCount(sum('cpuCount'))} cores, memory ${formatBytes(total.memoryBytes)} of ${formatBytes(sum('memoryTotalBytes'))}`,
  ];
  const missing = `CPU, memory and bytes are missing for ${listWords(load.unmeasured)}.`;
  return [
    layOutVerdict(overview),
    ...(problem ? [[toned(problem.summary, SEVERITY_TONES[problem.severity])]] : []),
    totals,
    ...(load.unmeasured.length > 0 ? [[toned(missing, 'muted')]] : []),
  ];
}

/** The live view holds what the keys have chosen, and the last sample. */
export class TopView implements FullScreenView {
  #table: TopTableName;
  #order: SortOrder;
  #offset = 0;
  #pageRows = 1;
  #shown: { readonly overview: Overview; readonly load: Load };
  #error: string | undefined;

  constructor(table: TopTableName, sort: Sort, overview: Overview, load: Load) {
    this.#table = table;
    this.#order = { sort, isReversed: false };
    this.#shown = { overview, load };
  }

  show(overview: Overview, load: Load): void {
    this.#shown = { overview, load };
    this.#error = undefined;
  }

  /** The last figures stay, under a line that says that they are old. */
  showError(message: string): void {
    this.#error = message;
  }

  render({ columns, rows }: Size): Line[] {
    const { overview, load } = this.#shown;
    const summary = layOutSummary(overview, load);
    if (this.#error !== undefined) summary[0] = [toned(`Not up to date: ${this.#error}`, 'bad')];
    const count = load[this.#table].length;
    // The other rows are an empty one, the tabs, the table's header and the keys.
    this.#pageRows = Math.max(rows - summary.length - 4, 1);
    this.#offset = Math.max(Math.min(this.#offset, count - this.#pageRows), 0);
    const to = Math.min(this.#offset + this.#pageRows, count);
    const table = layOutLoad(load, this.#table, this.#order, columns, [this.#offset, to]);
    const tabs = TABLES.flatMap((name, at) => [
      name === this.#table ? toned(`[${at + 1} ${name}]`, 'selected') : ` ${at + 1} ${name} `,
      ' ',
    ]);
    const order = `by ${this.#order.sort}${this.#order.isReversed ? ', reversed' : ''}`;
    const range = count > this.#pageRows ? `; ${this.#offset + 1}-${to} of ${count} (arrows)` : '';
    const filling = Array.from({ length: this.#pageRows + 1 - table.length }, () => []);
    return [
      ...[...summary, [], [...tabs, toned(` ${order}${range}`, 'muted')]],
      ...[...table, ...filling, [toned(KEYS, 'muted')]],
    ];
  }

  onKey(name: string): boolean {
    const at = TABLES.indexOf(this.#table);
    const turn = TURNS.get(name);
    const table = TABLES[turn === undefined ? Number(name) - 1 : (at + turn) % TABLES.length];
    const sort = SORT_NAMES.find((one) => SORTS[one].key === name);
    const page = this.#pageRows;
    const all = this.#shown.load[this.#table].length;
    const lines = { up: -1, k: -1, down: 1, j: 1 };
    const jumps = { pageup: -page, pagedown: page, space: page, home: -all, end: all };
    const step = new Map(Object.entries({ ...lines, ...jumps })).get(name);
    if (table !== undefined) this.#table = table;
    if (sort !== undefined) this.#order = { sort, isReversed: false };
    if (name === 'r') this.#order = { ...this.#order, isReversed: !this.#order.isReversed };
    this.#offset = table || sort || name === 'r' ? 0 : this.#offset + (step ?? 0);
    return name !== 'q' && name !== 'escape';
  }
}
