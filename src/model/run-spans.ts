/** The due times that a job has run are kept as spans, so that a clock can go back without repeating one. */

/** Both ends belong to the span. A list of spans is sorted, and no two of them touch. */
export type RunSpan = readonly [fromMs: number, toMs: number];

const SPANS_MAX = 16;

export const hasRun = (spans: readonly RunSpan[] = [], dueMs: number) =>
  spans.some(([fromMs, toMs]) => fromMs <= dueMs && dueMs <= toMs);

/** Beyond the limit a gap is closed. That can cost a run after a step of the clock, but never repeats one. */
export function addSpan(spans: readonly RunSpan[], [fromMs, toMs]: RunSpan): RunSpan[] {
  const touched = spans.filter(([from, to]) => from <= toMs && to >= fromMs).flat();
  const all: RunSpan[] = [
    ...spans.filter(([, to]) => to < fromMs),
    [Math.min(fromMs, ...touched), Math.max(toMs, ...touched)],
    ...spans.filter(([from]) => from > toMs),
  ];
  return all.length <= SPANS_MAX ? all : addSpan(all, findLeastGap(all, toMs));
}

/** Returns the gap that is shortest for its distance from `atMs`. The gap of a clock's step reaches almost to `atMs`, and stays. */
function findLeastGap(spans: readonly RunSpan[], atMs: number): RunSpan {
  const weigh = ([fromMs, toMs]: RunSpan) => (toMs - fromMs) / Math.max(atMs - fromMs, toMs - atMs);
  return spans
    .slice(1)
    .map(([toMs], i): RunSpan => [(spans[i] as RunSpan)[1], toMs])
    .reduce((a, b) => (weigh(b) < weigh(a) ? b : a));
}

export const cutSpans = (spans: readonly RunSpan[], endMs: number): RunSpan[] =>
  spans
    .filter(([fromMs]) => fromMs <= endMs)
    .map(([fromMs, toMs]) => [fromMs, Math.min(toMs, endMs)]);
