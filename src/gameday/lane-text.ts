/** Draws lanes in characters. It uses only ASCII, which every locale, font and CI log can show. */
import { printable } from '../base/printable.ts';
import {
  alignColumns,
  type Color,
  type Line,
  measure,
  plain,
  type Span,
  toned,
} from '../cli/terminal/lines.ts';
import {
  columnsOf,
  formatNumber,
  LANE_STATES,
  type Lane,
  type LaneState,
  type Lanes,
  sampleLane,
  textOf,
  ticksOf,
} from '../health/page/index.ts';

const GLYPHS: Readonly<Record<LaneState, readonly [string, Color | undefined]>> = {
  ok: ['=', 'good'],
  lost: ['X', 'bad'],
  failed: ['.', undefined],
  unknown: ['?', 'warning'],
  mixed: [':', 'warning'],
  down: ['_', undefined],
  exit: ['!', 'bad'],
};
const GAP = '  ';
const LABEL_COLUMNS_MIN = 8;
const TICK_COLUMNS = 8;
const TRACK_COLUMNS = { min: 10, max: 120 };

const blanks = (count: number) => Array.from({ length: count }, () => ' ');

function axisOf(end: number, count: number): string {
  let axis = '';
  for (const tick of ticksOf(end, Math.max(1, count / TICK_COLUMNS))) {
    const column = Math.floor((tick * count) / end);
    if (axis === '' || column > axis.length) axis = `${axis.padEnd(column)}${formatNumber(tick)}s`;
  }
  return axis;
}

/** A fault begins with its number, if the number of an earlier one leaves room. */
function faultTrack({ faults, end }: Lanes, count: number): string {
  const track = blanks(count);
  for (const span of faults.flatMap(({ spans }) => spans)) {
    const [first, last] = columnsOf(span, end, count);
    track.fill('-', first, last + 1);
  }
  let free = 0;
  for (const [i, { spans }] of faults.entries()) {
    const [first] = spans[0] ? columnsOf(spans[0], end, count) : [-1];
    const digits = [...String(i + 1)];
    if (first < free || first + digits.length > count) continue;
    track.splice(first, digits.length, ...digits);
    free = first + digits.length + 1;
  }
  return track.join('');
}

/** A lane without operations shows the faults that were aimed at it. */
function laneTrack(lane: Lane, states: readonly (LaneState | undefined)[], chart: Lanes): Span[] {
  const background = blanks(states.length);
  if (lane.spans.every(({ state }) => state === 'down' || state === 'exit'))
    for (const { spans } of chart.faults.filter(({ lanes }) => lanes.includes(lane.name)))
      for (const [first, last] of spans.map((span) => columnsOf(span, chart.end, states.length)))
        background.fill('-', first, last + 1);
  const runs: { text: string; tone: Color | undefined }[] = [];
  for (const [i, state] of states.entries()) {
    const [text = ' ', tone] = state ? GLYPHS[state] : [background[i], 'warning' as const];
    const last = runs.at(-1);
    if (last && last.tone === tone) last.text += text;
    else runs.push({ text, tone });
  }
  return runs;
}

function legendLines(legend: Lanes['legend'], used: ReadonlySet<unknown>, columns: number): Line[] {
  const lines: Span[][] = [];
  for (const state of LANE_STATES.filter((one) => used.has(one))) {
    const entry = [toned(...GLYPHS[state]), ` ${legend[state]}`];
    const last = lines.at(-1);
    if (last && measure([...last, GAP, ...entry].map(plain).join('')) <= columns)
      last.push(GAP, ...entry);
    else lines.push(entry);
  }
  return lines;
}

/** Returns the axis, the faults, the lanes, the findings and the legend. */
export function drawLanes(chart: Lanes, columns: number): Line[] {
  const { end, lanes, faults, findings, legend } = chart;
  const titles = [
    '',
    faults.length === 1 ? 'fault' : 'faults',
    ...lanes.map(({ name }) => name),
    ...findings.map(({ label }) => label),
  ];
  const labels = alignColumns(
    titles.map((title) => [title]),
    Math.max(Math.floor(columns / 3), LABEL_COLUMNS_MIN),
  );
  const labelColumns = measure((labels[0] ?? []).map(plain).join(''));
  const resultColumns = Math.max(...lanes.map(({ result }) => measure(textOf(result))));
  const room = columns - labelColumns - resultColumns - 2 * GAP.length;
  const count = Math.min(Math.max(room, TRACK_COLUMNS.min), TRACK_COLUMNS.max);
  const states = lanes.map((lane) => sampleLane(lane, end, count));
  const tracks: Line[] = [
    [toned(axisOf(end, count), 'muted')],
    [toned(faultTrack(chart, count), 'warning')],
    ...lanes.map((lane, i) => [
      ...laneTrack(lane, states[i] ?? [], chart),
      GAP,
      toned(textOf(lane.result), typeof lane.result === 'string' ? 'muted' : lane.result.tone),
    ]),
    ...findings.map(({ spans }) => {
      const track = blanks(count);
      for (const [first, last] of spans.map((span) => columnsOf(span, end, count)))
        track.fill('^', first, last + 1);
      return [toned(track.join(''), 'bad')];
    }),
  ];
  return [
    ...tracks
      .map((track, i) => [...(labels[i] ?? []), GAP, ...track])
      .filter((_, i) => i !== 1 || faults.length > 0),
    ...legendLines(legend, new Set(states.flat()), columns),
  ];
}

export const describeFaults = ({ faults }: Lanes): string[] =>
  faults.map(({ label }, i) => `fault ${i + 1}: ${label}`);

/** The whole chart as plain lines, for files and pipes. */
export const formatLanes = (chart: Lanes, columns: number): string[] => [
  printable(`${chart.title}:`),
  ...drawLanes(chart, columns).map((line) => line.map(plain).join('').trimEnd()),
];
