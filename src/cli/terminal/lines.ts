/** Lays out text for a terminal. All text passes through `printable`, so that users' names cannot control it. */
import { createRequire } from 'node:module';
import { styleText } from 'node:util';
import { printable } from '../../base/printable.ts';
import type { Terminal } from './streams.ts';

const STYLES = {
  good: 'green',
  warning: 'yellow',
  bad: 'red',
  muted: 'dim',
  strong: 'bold',
  selected: 'inverse',
} as const;

export type Color = keyof typeof STYLES;
export type Span = string | { readonly text: string; readonly tone: Color | undefined };
export type Line = readonly Span[];

const GAP = '  ';
const NAME_COLUMNS_MIN = 12;
const NARROW = /^[ -~\u2026\u2013\u2192]*$/;

export const toned = (text: string, tone: Color | undefined): Span => ({ text, tone });

export const plain = (span: Span) => printable(typeof span === 'string' ? span : span.text);
const withText = (span: Span, text: string) =>
  typeof span === 'string' ? text : toned(text, span.tone);

let stringWidth: typeof import('string-width') | undefined;

/** The bundler includes the package for the plain `require`. The sources run as ES modules, which have none. */
const loadStringWidth = (): typeof import('string-width') =>
  typeof require === 'function'
    ? require('string-width')
    : createRequire(import.meta.url)('string-width');

/**
 * Counts the columns that the text takes. Loading the Unicode tables would add about 60 ms to a command, so they are
 * loaded only for text beyond ASCII and Shoal's own ellipsis, dash and arrow.
 */
export function measure(text: string): number {
  if (NARROW.test(text)) return text.length;
  stringWidth ??= loadStringWidth();
  return stringWidth.default(text);
}

let segmenter: Intl.Segmenter | undefined;

/** An emoji sequence, or a letter with its marks, is one character: its parts do not add up to its width. */
function charactersOf(text: string): Iterable<string> {
  if (NARROW.test(text)) return text;
  segmenter ??= new Intl.Segmenter();
  return Iterator.from(segmenter.segment(text)).map(({ segment }) => segment);
}

function takeColumns(text: string, columns: number): string {
  return takeWithin(charactersOf(text), columns).join('');
}

function takeWithin(characters: Iterable<string>, columns: number): string[] {
  const taken: string[] = [];
  let left = columns;
  for (const character of characters) {
    left -= measure(character);
    if (left < 0) break;
    taken.push(character);
  }
  return taken;
}

function clip(text: string, columns: number): string {
  if (measure(text) <= columns) return text;
  return columns <= 0 ? '' : `${takeColumns(text, columns - 1)}…`;
}

/** Keeps `head` columns of the start, and fills the other columns with the end. */
function clipInside(text: string, columns: number, head: number): string {
  if (measure(text) <= columns) return text;
  const tail = takeWithin([...charactersOf(text)].reverse(), columns - 1 - head).reverse();
  return `${takeColumns(text, head)}…${tail.join('')}`;
}

/** Finds the cut that leaves most names distinct, and among equal ones that nearest to the middle. */
function chooseHead(names: readonly string[], columns: number): number {
  const middle = Math.floor((columns - 1) / 2);
  const distinct = [...new Set(names)];
  const heads = Array.from({ length: columns }, (_, head) => head);
  let best = { head: middle, count: 0 };
  for (const head of heads.sort((a, b) => Math.abs(a - middle) - Math.abs(b - middle))) {
    const count = new Set(distinct.map((name) => clipInside(name, columns, head))).size;
    if (count > best.count) best = { head, count };
    if (count === distinct.length) break;
  }
  return best.head;
}

/** Turns a line into text that is no wider than the terminal. */
export function paint(line: Line, { columns, hasColour }: Omit<Terminal, 'rows'>): string {
  let left = columns;
  const parts = line.map((span) => {
    const text = clip(plain(span), left);
    left -= measure(text);
    const tone = hasColour && typeof span !== 'string' && text !== '' ? span.tone : undefined;
    return tone === undefined ? text : styleText(STYLES[tone], text, { validateStream: false });
  });
  return parts.join('').trimEnd();
}

/**
 * Breaks text at spaces, and inside words that are longer than a line. The last line ends with `…` if text is left.
 *
 * @param keepsCommands A quoted command of Shoal stays on one line if there is room, so that it can be pasted.
 */
export function wrap(
  text: string,
  columns: number,
  linesMax: number,
  keepsCommands = true,
): string[] {
  const lines: string[] = [];
  const width = Math.max(columns, 2);
  let rest = printable(text.replaceAll(/[\n\t]/g, ' ')).trim();
  while (lines.length < linesMax - 1 && measure(rest) > width) {
    const space = takeColumns(rest, width + 1).lastIndexOf(' ');
    const opening = keepsCommands ? rest.lastIndexOf(" 'shoal ", space) : -1;
    const closing = rest.indexOf("'", opening + 2);
    const end = opening > 0 && closing > space && closing - opening < width ? opening : space;
    const line = end > 0 ? rest.slice(0, end) : takeColumns(rest, width);
    lines.push(line);
    rest = rest.slice(line.length).trimStart();
  }
  if (keepsCommands && measure(rest) > width) return wrap(text, columns, linesMax, false);
  return [...lines, clip(rest, width)];
}

const measureColumns = (rows: readonly Line[]) =>
  (rows[0] ?? []).map((_, at) =>
    rows.reduce((most, row) => Math.max(most, measure(plain(row[at] ?? ''))), 0),
  );
const addWidths = (widths: readonly number[]) =>
  widths.reduce((sum, width) => sum + width + GAP.length, -GAP.length);

/** Counts the columns of the terminal that a table needs to show all cells whole. */
export const measureTable = (rows: readonly Line[]) => addWidths(measureColumns(rows));

/**
 * Aligns cells in columns. If the table is too wide, its widest columns are shortened first. A name loses its middle, and
 * other text its end. Names are the cells of the first column, and those without a space.
 *
 * @param isNumber These columns are aligned to the right.
 */
export function alignColumns(
  rows: readonly Line[],
  columns: number,
  isNumber: (column: number) => boolean = () => false,
): Line[] {
  const widths = measureColumns(rows);
  const total = (limit: number) => addWidths(widths.map((width) => Math.min(width, limit)));
  let limit = Math.min(Math.max(0, ...widths), columns);
  while (limit > NAME_COLUMNS_MIN && total(limit) > columns) limit -= 1;
  const heads = widths.map((width, at) =>
    width > limit
      ? chooseHead(
          rows.map((row) => plain(row[at] ?? '')),
          limit,
        )
      : 0,
  );
  return rows.map((row) =>
    row.flatMap((cell, at) => {
      const width = Math.min(widths[at] ?? 0, limit);
      const whole = plain(cell);
      const isName = at === 0 || !whole.includes(' ');
      const text = withText(
        cell,
        isName ? clipInside(whole, width, heads[at] ?? 0) : clip(whole, width),
      );
      const padding = ' '.repeat(width - measure(plain(text)));
      const gap = at === 0 ? '' : GAP;
      return isNumber(at) ? [gap + padding, text] : [gap, text, padding];
    }),
  );
}
