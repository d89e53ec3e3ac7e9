import { printable } from '../base/printable.ts';
import {
  type Block,
  type Cell,
  formatNumber,
  type Gantt,
  type Page,
  textOf,
} from '../health/page/index.ts';
import { describeFaults, formatLanes } from './lane-text.ts';

const COLUMNS_MAX = 80;
const LEVELS = '▁▂▃▄▅▆▇█';

/** Escapes what CommonMark, GitHub's tables and its automatic links would interpret. */
const escaped = (cell: Cell) =>
  printable(textOf(cell))
    .trim()
    .replace(/[\\`*_[\]<>|&~#$@]|:(?=\/\/)|(?<=www)\.|^[-+=]|(?<=^\d{1,9})[.)](?= |$)/gi, '\\$&');

function tableOf(header: readonly string[], rows: readonly (readonly Cell[])[]): string {
  const line = (cells: readonly Cell[]) => `| ${cells.map(escaped).join(' | ')} |`;
  return [line(header), `|${'---|'.repeat(header.length)}`, ...rows.map(line)].join('\n');
}

/** A line of block characters for each series, and one for the bands. A column shows its worst value. */
function plotOf({
  title,
  unit,
  xLabel,
  x,
  series,
  bands = [],
}: Extract<Block, { kind: 'plot' }>): string {
  const width = Math.ceil(x.length / COLUMNS_MAX);
  const starts = Array.from({ length: Math.ceil(x.length / width) }, (_, i) => i * width);
  const isRate = unit === '%';
  const lines = series.map(({ name, values }) => {
    const known = values.filter((value) => value !== null);
    const top = isRate ? 100 : Math.max(...known);
    const columns = starts.map((start) => {
      const inside = values.slice(start, start + width).filter((value) => value !== null);
      const worst = isRate ? Math.min(...inside) : Math.max(...inside);
      return LEVELS[Math.floor((worst / top) * (LEVELS.length - 1))] ?? ' ';
    });
    const range =
      known.length === 0
        ? ''
        : `${formatNumber(Math.min(...known))} to ${formatNumber(Math.max(...known))} ${unit}`;
    return `${name.padEnd(13)}${columns.join('')}  ${range}`;
  });
  // Points stand in the middle of their intervals, and the first interval begins at 0.
  const interval = 2 * Number(x[0]);
  const marks = starts.map((start) =>
    bands.some(({ from, to }) => to > start * interval && from < (start + width) * interval)
      ? '#'
      : '·',
  );
  return [
    '```',
    `${title}, 0 to ${x.length * interval} ${xLabel}`,
    ...lines,
    `${'faults'.padEnd(13)}${marks.join('')}`,
    '```',
  ].join('\n');
}

/** An indented code block: unlike a fenced one, no content can end it. */
const codeOf = (lines: readonly string[]) =>
  lines.map((line) => `    ${printable(line)}`).join('\n');

/** A table of the rows, followed by the output of those that have any. */
function ganttOf({ title, unit, rows }: Gantt): string {
  const cells = rows.map(({ tag, label, result, spans: [first] }) => [
    first === undefined ? '' : first.from.toFixed(1),
    `${tag}: ${label}`,
    result,
  ]);
  const outputs = rows
    .filter(({ lines }) => lines.length > 0)
    .flatMap(({ tag, label, lines }) => [`### ${escaped(`${tag}: ${label}`)}`, codeOf(lines)]);
  return [tableOf([`Start (${unit})`, title, 'Result'], cells), ...outputs].join('\n\n');
}

function blockOf(block: Block): string {
  if (block.kind === 'heading') return `## ${escaped(block.text)}`;
  if (block.kind === 'text') return `${block.tone === undefined ? '' : '> '}${escaped(block.text)}`;
  if (block.kind === 'table')
    return `${block.title ? `### ${escaped(block.title)}\n\n` : ''}${tableOf(block.header, block.rows)}`;
  if (block.kind === 'lanes')
    return codeOf([...formatLanes(block, COLUMNS_MAX), ...describeFaults(block)]);
  if (block.kind === 'log') return `### ${escaped(block.title)}\n\n${codeOf(block.lines)}`;
  if (block.kind === 'gantt') return ganttOf(block);
  return block.kind === 'plot' ? plotOf(block) : '';
}

/** The blocks that a game day's report uses. */
export function pageMarkdown({ title, subtitle = '', blocks }: Page): string {
  return `${[`# ${escaped(title)}`, escaped(subtitle), ...blocks.map(blockOf)].join('\n\n')}\n`;
}
