/** A run's result in summary: the verdict, the lanes, and as much of the evidence as fits on one screen. A pipe gets all of it. */

import { sumOf } from '../base/collections.ts';
import { type Color, type Line, paint, toned, wrap } from '../cli/terminal/lines.ts';
import { type Terminal, textColumnsOf } from '../cli/terminal/streams.ts';
import type { FaultNode } from '../faults/core/selectors.ts';
import type { Lanes } from '../health/page/index.ts';
import { formatWarning } from '../model/warnings.ts';
import { countOf } from './anomalies.ts';
import {
  describeLimits,
  describeWrites,
  hasPassed,
  listRunFailures,
  type RunEnd,
  summarizeRun,
} from './findings.ts';
import { describeFaults, drawLanes } from './lane-text.ts';
import { chartLanes } from './lanes.ts';
import type { ScenarioOutcome } from './outcome.ts';
import { describeMissing, describeSplitBrain, listUnexplainedExits } from './replica-findings.ts';
import { listNotes, listQuotes } from './text-report.ts';

/** A smaller terminal scrolls. */
const ROWS_MIN = 24;
const VERDICT_LINES_MAX = 5;
const ENTRY_LINES_MAX = 3;
const QUOTE_LINES_MAX = 3;
/** The rows that lanes leave to everything else. */
const OTHER_ROWS = 18;

/** The lines of one fact. If the screen is full, the entries with the highest `rank` are left out. */
interface Entry {
  readonly rank: number;
  readonly lines: readonly Line[];
}

/** The first of a kind ranks above the rest of all kinds, so that many warnings cannot hide an exit. */
const ranked = (rank: number, entries: readonly (readonly Line[])[]): Entry[] =>
  entries.map((lines, i) => ({ rank: rank + 10 * i, lines }));

const paragraph = (text: string, columns: number, tone?: Color, linesMax = ENTRY_LINES_MAX) =>
  wrap(text, columns, linesMax).map((line): Line => [toned(line, tone)]);

function listEntries(
  shown: ScenarioOutcome | undefined,
  outcomes: readonly ScenarioOutcome[],
  end: RunEnd,
  columns: number,
): Entry[] {
  const texts = (rank: number, all: readonly string[], tone?: Color) =>
    ranked(
      rank,
      all.map((text) => paragraph(text, columns, tone)),
    );
  const quote = (title: string, lines: readonly string[]) => [
    ...paragraph(title, columns, 'bad'),
    ...lines.slice(-QUOTE_LINES_MAX).map((line) => [`  ${line}`]),
  ];
  const prefixOf = ({ scenario }: ScenarioOutcome) =>
    outcomes.length > 1 ? `${scenario.name}: ` : '';
  const warnings = outcomes.flatMap((one) =>
    [...one.warnings, ...describeLimits(one.recording)].map((text) =>
      formatWarning(`${prefixOf(one)}${text}`, 'scenario_limit'),
    ),
  );
  const recordings = shown ? [shown.recording] : [];
  const exits = outcomes.flatMap((one) =>
    listUnexplainedExits(one.recording).map(({ text, log }) => quote(prefixOf(one) + text, log)),
  );
  const missing = outcomes.flatMap((one) =>
    describeMissing(one.recording).map((text) => prefixOf(one) + text),
  );
  const passed = outcomes.filter((one) => one !== shown && hasPassed(one));
  const namesOf = (title: string, names: readonly string[] = []) =>
    names.length > 0 ? [`${title}: ${names.join(', ')}`] : [];
  const failed = outcomes.filter((one) => !hasPassed(one)).map(({ scenario }) => scenario.name);
  return [
    ...texts(
      -1,
      namesOf(`${failed.length} scenarios failed`, failed.length > 1 ? failed : []),
      'bad',
    ),
    ...texts(0, recordings.flatMap(describeSplitBrain), 'strong'),
    ...texts(8, recordings.flatMap(describeWrites)),
    ...texts(
      1,
      listRunFailures(outcomes, end)
        .slice(1)
        .map((text) => `FAILED: ${text}`),
      'bad',
    ),
    ...texts(5, missing, 'bad'),
    ...ranked(2, exits),
    ...ranked(
      6,
      (shown ? listQuotes(shown) : []).map(({ title, lines }) => quote(title, lines)),
    ),
    ...texts(4, warnings, 'warning'),
    ...texts(7, shown ? listNotes(shown) : []),
    ...texts(7, namesOf('Not run', end.notRun)),
    ...texts(
      9,
      namesOf(
        'Passed',
        passed.map(({ scenario }) => scenario.name),
      ),
    ),
  ];
}

/** Cuts the middle, because a fault's line ends with what it affected. */
function shortenFault(text: string, columns: number, linesMax: number): string {
  const fits = (one: string) => wrap(one, columns, linesMax + 1).length <= linesMax;
  if (fits(text)) return text;
  const tail = text.slice(text.lastIndexOf(', '));
  let length = Math.min(text.length, columns * linesMax) - tail.length;
  while (length > 0 && !fits(`${text.slice(0, length)}…${tail}`)) length--;
  return length > 0 ? `${text.slice(0, length)}…${tail}` : text;
}

/** The last fault before the first loss or anomaly is the one to keep. */
function listFaults(chart: Lanes, columns: number): Entry[] {
  const { lanes, findings, faults } = chart;
  const troubleAt = [
    ...lanes.flatMap(({ spans }) => spans.filter(({ state }) => state === 'lost')),
    ...findings.flatMap(({ spans }) => spans),
  ].reduce((first, { from }) => Math.min(first, from), Infinity);
  const suspect = faults.findLastIndex(({ spans }) => (spans[0]?.from ?? 0) <= troubleAt);
  const linesMax = faults.length > 2 ? 1 : 2;
  return describeFaults(chart).map((text, i) => ({
    rank: i === suspect ? 3 : 13 + 10 * i,
    lines: paragraph(shortenFault(text, columns, linesMax), columns, undefined, linesMax),
  }));
}

function keepWithin(entries: readonly Entry[], rows: number): Entry[] {
  let left = rows;
  const kept = new Set<Entry>();
  for (const entry of entries.toSorted((a, b) => a.rank - b.rank)) {
    if (entry.lines.length > left) continue;
    left -= entry.lines.length;
    kept.add(entry);
  }
  return entries.filter((entry) => kept.has(entry));
}

/** Of several scenarios, only the first that failed is drawn. */
export function formatScreen(
  outcomes: readonly ScenarioOutcome[],
  nodes: readonly FaultNode[],
  end: RunEnd,
  terminal: Terminal,
): string[] {
  const { columns } = terminal;
  const rows = Math.max(terminal.rows, ROWS_MIN);
  const { passed, text } = summarizeRun(outcomes, end);
  const shown = outcomes.length === 1 ? outcomes[0] : outcomes.find((one) => !hasPassed(one));
  const chart = shown && chartLanes(shown, nodes, rows - OTHER_ROWS);
  const description = shown?.scenario.description;
  const head = [
    ...paragraph(text, columns, passed ? 'good' : 'bad', VERDICT_LINES_MAX),
    ...(description ? paragraph(description, columns, undefined, 2) : []),
    [],
    ...(chart ? [[`${chart.title}:`], ...drawLanes(chart, textColumnsOf(terminal))] : []),
  ];
  const entries = [
    ...(chart ? listFaults(chart, columns) : []),
    ...(chart ? [{ rank: 9, lines: [[]] }] : []),
    ...listEntries(shown, outcomes, end, columns),
  ];
  // The last two rows are for the footer and the shell's prompt.
  const kept = keepWithin(entries, rows - head.length - 2);
  const omitted = sumOf(entries, (one) => (kept.includes(one) ? 0 : one.lines.flat().length));
  const more = omitted > 0 ? `${countOf(omitted, 'line')} omitted. ` : '';
  const footer = `${more}--details prints all tables; --html FILE adds task logs.`;
  return [
    ...head.slice(0, rows - 2),
    ...kept.flatMap(({ lines }) => lines),
    [toned(footer, 'muted')],
  ].map((line) => paint(line, terminal));
}
