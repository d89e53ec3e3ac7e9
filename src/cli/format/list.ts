import { type Command, Option } from 'commander';
import { printable } from '../../base/printable.ts';
import { Template } from '../../base/template/execute.ts';
import { HEADER_FUNCTIONS } from '../../base/template/functions.ts';
import {
  checkLength,
  dataText,
  TemplateError,
  templateText,
  type Value,
} from '../../base/template/value.ts';
import type { AgentClient } from '../client/agent-client.ts';
import { SOCKET_FLAG } from '../command-tree.ts';
import { usage } from '../error.ts';
import type { SocketFlags } from '../flags.ts';
import { printJson } from '../output.ts';
import { measure } from '../terminal/lines.ts';
import { measureTerminal } from '../terminal/streams.ts';
import { fitTable, isWithin } from '../terminal/table.ts';
import { warn } from '../warn.ts';
import { type FilterKind, FilterOption } from './filters.ts';
import { formatGoDuration } from './units.ts';

const CELL_CHARS_MIN = 10;
const GAP_CHARS = 3;

export interface ListFlags extends SocketFlags<'quiet' | 'json' | 'trunc' | 'resolve', 'format'> {
  readonly filter?: readonly string[];
}

export interface ListView<Item> {
  /** Each field of the templates has a header and a value. */
  readonly columns: Readonly<Record<string, readonly [string, (item: Item) => string | boolean]>>;
  /** The default table has these columns, as a template. */
  readonly table: string;
  /** `--format raw` stands for this template. */
  readonly raw?: string;
  /** `--quiet` prints this, if it is not the field `ID`. */
  readonly id?: (item: Item) => string;
  /** `.Label` looks names up here. */
  readonly labels?: (item: Item) => Readonly<Record<string, string>> | null | undefined;
}

/** Adds the flags of a list. @param filters Selects the keys of `--filter`; a list without them has only `--format`. */
export function addListFlags<One extends Command>(command: One, filters?: FilterKind): One {
  if (filters !== undefined)
    command
      .addOption(new FilterOption('-f, --filter', filters))
      .option('-q, --quiet', 'print only ids');
  return command
    .option('--format <format>', "'table', 'table TEMPLATE', 'json' or a Go template")
    .addOption(new Option('--json', "print the API's objects as JSON").conflicts('format'))
    .option(...SOCKET_FLAG);
}

export function printList<Item>(
  client: AgentClient,
  view: ListView<Item>,
  items: readonly Item[],
  flags: ListFlags,
): void {
  if (flags.json) printJson(items);
  else process.stdout.write(blamingFormat(() => formatList(view, items, flags)));
  warnIfStale(client);
}

export function warnIfStale({ staleMs }: AgentClient): void {
  if (staleMs === undefined) return;
  const age = formatGoDuration(Math.ceil(staleMs / 1000) * 1e9);
  warn(
    `this information may be out of date: no quorum has confirmed it for ${age}: see 'shoal status'`,
    'limited_view',
  );
}

export function blamingFormat<Result>(work: () => Result): Result {
  try {
    return work();
  } catch (error) {
    throw error instanceof TemplateError ? usage(`invalid --format: ${error.message}`) : error;
  }
}

export const isTable = ({ format }: ListFlags) => (format || 'table').startsWith('table');

/**
 * @param columnsMax The default table is rearranged to fit. One from `--format` stays as the user has asked for it.
 * @throws TemplateError
 */
export function formatList<Item>(
  view: ListView<Item>,
  items: readonly Item[],
  flags: ListFlags,
  columnsMax = measureTerminal(),
): string {
  const format = flags.format || 'table';
  const idOf = view.id ?? view.columns['ID']?.[1];
  if (flags.quiet && format === 'table')
    return items.map((item) => `${printable(String(idOf?.(item)))}\n`).join('');
  const raw = flags.quiet ? view.raw?.split('\n')[0] : view.raw;
  const known = new Map(Object.entries({ table: view.table, json: '{{json .}}', raw }));
  const source = known.get(format) ?? format.replace(/^table/, '');
  const template = new Template(trimSpaces(source).replaceAll('\\t', '\t').replaceAll('\\n', '\n'));
  const columns = Object.entries(view.columns).sort(([a], [b]) => (a < b ? -1 : 1));
  const rows = items.map((item) => {
    const labels = view.labels?.(item) ?? {};
    const row = rowOf(
      columns.map(([name, [, read]]) => [name, read(item)]),
      view.labels && ((name) => (Object.hasOwn(labels, name) && labels[name]) || ''),
    );
    return `${template.run(row)}\n`;
  });
  if (!isTable(flags)) return rows.join('');
  const header = rowOf(
    columns.map(([name, [title]]) => [name, title]),
    view.labels && ((name) => name.slice(name.lastIndexOf('.') + 1).replace(/[-_]/g, ' ')),
  );
  const text = `${runHeader(template, header)}\n${rows.join('')}`;
  const aligned = align(text);
  if (flags.format || isWithin(aligned.split('\n'), columnsMax)) return aligned;
  const cells = text
    .split('\n')
    .slice(0, -1)
    .map((line) => line.split('\t'));
  return `${fitTable(cells, columnsMax).flat().join('\n')}\n`;
}

/** A template that fits the rows may not fit their titles, as `index (split .Name ".") 1`. The header then ends there. */
function runHeader(template: Template, header: Value): string {
  try {
    return template.run(header, HEADER_FUNCTIONS);
  } catch (error) {
    if (!(error instanceof TemplateError)) throw error;
    return template.output;
  }
}

function trimSpaces(text: string): string {
  const chars = text.split('');
  const isKept = (character: string) => character !== ' ';
  return text.slice(chars.findIndex(isKept), chars.findLastIndex(isKept) + 1);
}

function rowOf(
  cells: readonly (readonly [string, string | boolean])[],
  label: ((name: string) => string) | undefined,
): Value {
  const values = cells.map(
    ([name, cell]) => [name, typeof cell === 'string' ? dataText(cell) : cell] as const,
  );
  return {
    kind: 'struct',
    entries: new Map(values),
    json: Object.fromEntries(cells),
    methods: label ? { Label: (name) => dataText(label(templateText(name))) } : {},
  };
}

/** Pads the cells between tabs as docker does, but leaves no spaces at the end of a line. */
function align(text: string): string {
  // Each cell costs memory, so a table may have only a quarter of the usual length.
  checkLength(4 * text.length);
  const lines = text.split('\n').map((line) => line.split('\t'));
  const widths: number[] = [];
  for (const cells of lines)
    for (const [at, cell] of cells.slice(0, -1).entries())
      widths[at] = Math.max(widths[at] ?? CELL_CHARS_MIN, measure(cell) + GAP_CHARS);
  let chars = 0;
  const pad = (cell: string, at: number) => {
    chars += widths[at] ?? 0;
    checkLength(chars);
    return cell + ' '.repeat(Math.max(0, (widths[at] ?? 0) - measure(cell)));
  };
  return lines.map((cells) => cells.map(pad).join('').trimEnd()).join('\n');
}
