/**
 * Describes where output goes. A terminal may change colour, width and paging, but never which data a command shows, so
 * commands get these three properties and cannot ask whether standard output is a terminal.
 */
import { styleText } from 'node:util';

/** Both are infinite for a pipe or a file. */
export interface Size {
  readonly columns: number;
  readonly rows: number;
}

export interface Terminal extends Size {
  readonly hasColour: boolean;
}

type Output = Partial<Pick<NodeJS.WriteStream, 'isTTY' | 'columns' | 'rows'>>;

const USUAL_SIZE: Size = { columns: 80, rows: 24 };

/** A terminal that does not know its size counts as 80 by 24. */
export const sizeOf = ({ isTTY, columns, rows }: Output): Size =>
  isTTY
    ? { columns: columns || USUAL_SIZE.columns, rows: rows || USUAL_SIZE.rows }
    : { columns: Infinity, rows: Infinity };

/** Node decides on colour, from the stream and from `NO_COLOR`, `FORCE_COLOR` and `TERM`. */
export const describeTerminal = (stream: NodeJS.WriteStream = process.stdout): Terminal => ({
  ...sizeOf(stream),
  hasColour: styleText('bold', ' ', { stream }) !== ' ',
});

/** Returns the width for paragraphs and charts, which need one even in a pipe. */
export const textColumnsOf = ({ columns }: Size): number =>
  Number.isFinite(columns) ? columns : USUAL_SIZE.columns;

/** Returns the width for tables. That of a pipe, or of a terminal without a size, is unlimited. */
export const measureTerminal = ({ isTTY, columns }: Output = process.stdout): number =>
  (isTTY && columns) || Infinity;

/** Whether a view can take over the screen and read keys. Otherwise it prints all of its pages once. */
export const canPage = (): boolean =>
  process.stdin.isTTY && process.stdout.isTTY && process.env['TERM'] !== 'dumb';
