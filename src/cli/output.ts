import { printable, printableJson } from '../base/printable.ts';
import { measureTerminal } from './terminal/streams.ts';
import { fitTable, isWithin } from './terminal/table.ts';

/**
 * A table in docker's format: columns padded to their widest cell. One that is too wide is rearranged.
 *
 * @param columnsMax By default the width of standard output, which is unlimited for a pipe.
 */
export function formatTable(
  header: readonly string[],
  rows: readonly (readonly string[])[],
  columnsMax?: number,
): string {
  return layOutTable(header, rows, columnsMax).flat().join('\n');
}

/** Like `formatTable`, but returns the lines of the header, and then those of each row. */
export function layOutTable(
  header: readonly string[],
  rows: readonly (readonly string[])[],
  columnsMax = measureTerminal(),
): string[][] {
  const lines = [header, ...rows].map((line) => line.map(printable));
  const widths = header.map((_, column) =>
    Math.max(...lines.map((line) => (line[column] ?? '').length)),
  );
  const padded = lines.map((line) =>
    line
      .map((cell, column) => cell.padEnd(widths[column] ?? 0))
      .join('   ')
      .trimEnd(),
  );
  return isWithin(padded, columnsMax) ? padded.map((line) => [line]) : fitTable(lines, columnsMax);
}

/** Formats a JSON value as indented `key: value` lines. */
export function formatValue(value: unknown, indent = ''): string {
  if (typeof value !== 'object' || value === null) return `${indent}${formatScalar(value)}`;
  const entries: readonly (readonly [string, unknown])[] = Array.isArray(value)
    ? value.map((item) => ['-', item] as const)
    : Object.entries(value);
  if (entries.length === 0) return `${indent}none`;
  return entries
    .map(([key, item]) => {
      const label = key === '-' ? '-' : `${printable(key)}:`;
      if (typeof item !== 'object' || item === null)
        return `${indent}${label} ${formatScalar(item)}`;
      if (Object.keys(item).length === 0) return `${indent}${label} none`;
      return `${indent}${label}\n${formatValue(item, `${indent}  `)}`;
    })
    .join('\n');
}

function formatScalar(value: unknown): string {
  return value === undefined || value === null ? '-' : printable(String(value));
}

export function printJson(value: unknown): void {
  console.log(printableJson(value));
}
