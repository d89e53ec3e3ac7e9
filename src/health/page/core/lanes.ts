/** Divides lanes into columns, for a browser and for a terminal alike. */
import type { Lane, LaneState, Span } from './page.ts';

/** The states in the order of a legend. */
export const LANE_STATES: readonly LaneState[] = [
  'ok',
  'lost',
  'failed',
  'unknown',
  'mixed',
  'down',
  'exit',
];

/** A column shows the first of these that it has, so that one lost write in an hour is still visible. */
const PRECEDENCE = ['lost', 'exit', 'down', 'unknown', 'failed', 'ok'] as const;

/** Returns the multiples of 1, 2 or 5 times a power of ten, up to `end`. */
export function ticksOf(end: number, intervalsMax: number): number[] {
  const power = 10 ** Math.floor(Math.log10(end / intervalsMax));
  const step = power * ([1, 2, 5].find((factor) => end / (factor * power) <= intervalsMax) ?? 10);
  return Array.from({ length: Math.floor(end / step) + 1 }, (_, i) => i * step);
}

/** Returns the first and the last column that a span touches. Even an instant has one. */
export function columnsOf({ from, to }: Span, end: number, count: number): [number, number] {
  const clamp = (column: number) => Math.min(Math.max(column, 0), count - 1);
  const first = clamp(Math.floor((from * count) / end));
  return [first, Math.max(first, clamp(Math.ceil((to * count) / end) - 1))];
}

/** Returns the state of each column, and `undefined` where nothing happened. */
export function sampleLane({ spans }: Lane, end: number, count: number): (LaneState | undefined)[] {
  const columns = Array.from({ length: count }, () => new Set<LaneState>());
  for (const span of spans) {
    const [first, last] = columnsOf(span, end, count);
    for (let i = first; i <= last; i++) columns[i]?.add(span.state);
  }
  const worst = columns.map((states) => PRECEDENCE.find((state) => states.has(state)));
  return worst.map((state, i) => {
    // A task's exit is not hidden by the writes that it lost just before.
    if (columns[i]?.has('exit') && worst[i - 1] === 'lost') return 'exit';
    if ((state !== 'failed' && state !== 'unknown') || !columns[i]?.has('ok')) return state;
    // The column in which an outage begins or ends belongs to it.
    const isEdge = [i - 1, i + 1].some((at) => worst[at] === state && !columns[at]?.has('ok'));
    return isEdge ? state : 'mixed';
  });
}
