/**
 * Lays out a table that is wider than its terminal. Nothing is cut off, because users copy ids and names from tables.
 *
 * Empty columns go, the gaps narrow, and titles take two lines. Then the widest column wraps its text if that is enough.
 * Otherwise columns move to labelled lines below each row: the last one that makes enough room, or else the widest. The
 * columns that identify a row, or say what has happened to it, stay as long as possible.
 */
import { measure, wrap } from './lines.ts';

const GAP = '  ';
/** A text that needs more than two lines wraps only in a column of at least this width. */
const WRAP_COLUMNS_MIN = 32;
/** Users read a table for the columns with these titles. */
const ESSENTIAL = /NAME$|^(?:CHANGE|CURRENT|STATE|STATUS|REPLICAS)/;

interface Column {
  readonly at: number;
  readonly title: string;
  readonly width: number;
  /** The width of the longest word. */
  readonly widthMin: number;
}

export const isWithin = (lines: readonly string[], columnsMax: number): boolean =>
  columnsMax === Infinity || widest(lines) <= columnsMax;

const widest = (texts: readonly string[]) =>
  texts.reduce((most, text) => Math.max(most, measure(text)), 0);
const addWidths = (columns: readonly Column[]) =>
  columns.reduce((sum, { width }) => sum + width + GAP.length, -GAP.length);
const pad = (text: string, width: number) => text + ' '.repeat(Math.max(0, width - measure(text)));
const breakCell = (text: string, width: number) =>
  measure(text) <= width ? [text] : wrap(text, width, Infinity);

/**
 * Returns the lines of each row, beginning with those of the header.
 *
 * @param table Printable cells. The first row is the header.
 */
export function fitTable(table: readonly (readonly string[])[], columnsMax: number): string[][] {
  const [header = [], ...rows] = table;
  const all = header.flatMap((title, at): Column | [] => {
    const cells = rows.map((row) => row[at] ?? '');
    if (rows.length > 0 && cells.every((cell) => cell === '')) return [];
    const width = widest([...title.split(' '), ...cells]);
    return { at, title, width, widthMin: widest([title, ...cells].join(' ').split(' ')) };
  });
  const kept = chooseColumns(all, columnsMax);
  const moved = all.filter(({ at }) => !kept.some((one) => one.at === at));
  return [
    formatRow(header, kept),
    ...rows.map((row) => [
      ...formatRow(row, kept),
      ...moved.flatMap(({ at, title }) => formatMoved(title, row[at] ?? '', columnsMax)),
    ]),
  ];
}

function chooseColumns(columns: readonly Column[], columnsMax: number): readonly Column[] {
  const excess = addWidths(columns) - columnsMax;
  if (excess <= 0) return columns;
  const isName = ({ title }: Column) => Number(title.endsWith('NAME'));
  const byWidth = columns.slice(1).toSorted((a, b) => isName(a) - isName(b) || b.width - a.width);
  const [chosen] = byWidth;
  if (chosen === undefined) return columns.map((one) => ({ ...one, width: columnsMax }));
  const width = chosen.width - excess;
  if (width >= Math.max(chosen.widthMin, Math.min(WRAP_COLUMNS_MIN, chosen.width / 2)))
    return columns.map((one) => (one === chosen ? { ...one, width } : one));
  const mayMove = ({ title }: Column) => !ESSENTIAL.test(title);
  const suffices = (one: Column) => mayMove(one) && one.width + GAP.length >= excess;
  const moved = columns.slice(1).findLast(suffices) ?? byWidth.find(mayMove) ?? chosen;
  return chooseColumns(
    columns.filter((one) => one !== moved),
    columnsMax,
  );
}

function formatRow(row: readonly string[], columns: readonly Column[]): string[] {
  const cells = columns.map(({ at, width }) => ({ width, lines: breakCell(row[at] ?? '', width) }));
  const height = Math.max(...cells.map(({ lines }) => lines.length));
  return Array.from({ length: height }, (_, at) =>
    cells
      .map(({ width, lines }) => pad(lines[at] ?? '', width))
      .join(GAP)
      .trimEnd(),
  ).filter((line) => line !== '');
}

function formatMoved(title: string, cell: string, columnsMax: number): string[] {
  if (cell === '') return [];
  const text = title === '' ? cell : `${title.toLowerCase()}: ${cell}`;
  return breakCell(text, columnsMax - 2 * GAP.length).map(
    (line, at) => GAP.repeat(at === 0 ? 1 : 2) + line,
  );
}
