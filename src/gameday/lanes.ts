/** The picture that a report leads with: one lane for each replica, with its operations over time. */
import { groupBy, sumOf } from '../base/collections.ts';
import { compareNames } from '../base/compare-names.ts';
import type { FaultNode } from '../faults/core/selectors.ts';
import type { Lane, LaneNote, Lanes, Span } from '../health/page/index.ts';
import { textOf } from '../health/page/index.ts';
import { placesOf } from '../lab/core/history.ts';
import { groupAnomalies } from './anomalies.ts';
import {
  countedRequests,
  createPlaceNamer,
  type FaultRecord,
  type Recording,
  type RequestSample,
  type Window,
} from './core/recording.ts';
import { findSplitBrains } from './core/split-brain.ts';
import { affectedCell, formatTime, ROWS_MAX } from './findings.ts';
import type { ScenarioOutcome } from './outcome.ts';
import { faultSpans, spanOf } from './timeline.ts';

/** Spans of one state are joined across gaps below this share of the run, which bounds their number. */
const RESOLUTION = 1 / 1_000;
const LANES_MAX = 48;

type LaneSpan = Lane['spans'][number];

interface Attempt extends Window {
  readonly state: 'ok' | 'lost' | 'failed' | 'unknown';
}

/** A lane before its spans are joined. */
interface Draft {
  readonly name: string;
  readonly attempts: readonly Attempt[];
  readonly spans: readonly LaneSpan[];
  readonly isMissing: boolean;
}

const WRITE_LEGEND: Lanes['legend'] = {
  ok: 'acknowledged',
  lost: 'acknowledged, then lost',
  // A client may also exit with an error after its own timeout.
  failed: 'rejected or failed',
  unknown: 'unanswered',
  mixed: 'some failed',
  down: 'down',
  exit: 'exited',
};
const REQUEST_LEGEND: Lanes['legend'] = { ...WRITE_LEGEND, ok: 'succeeded', failed: 'failed' };

function joinSpans<One extends Span>(spans: readonly One[], end: number): One[] {
  const joined: One[] = [];
  for (const span of spans.toSorted((a, b) => a.from - b.from)) {
    const last = joined.at(-1);
    if (last === undefined || span.from > last.to + end * RESOLUTION) joined.push(span);
    else joined[joined.length - 1] = { ...last, to: Math.max(last.to, span.to) };
  }
  return joined;
}

/** An attempt stands until the next one, so that a low rate does not look like an outage. A longer pause stays empty. */
function spansOf(attempts: readonly Attempt[]): LaneSpan[] {
  const sorted = attempts.toSorted((a, b) => a.fromMs - b.fromMs);
  const gaps = sorted.map(({ fromMs }, i) => (sorted[i + 1]?.fromMs ?? Infinity) - fromMs);
  const usualMs = gaps.filter(Number.isFinite).sort((a, b) => a - b)[(gaps.length - 1) >> 1] ?? 0;
  return sorted.map(({ state, fromMs, toMs }, i) => {
    const gapMs = gaps[i] ?? Infinity;
    const isFollowed = gapMs <= toMs - fromMs + 3 * usualMs;
    const untilMs = isFollowed ? fromMs + gapMs : Math.max(toMs, fromMs + usualMs);
    return { state, ...spanOf({ fromMs, toMs: untilMs }) };
  });
}

const attemptOf = ({ atMs, tookMs, error }: RequestSample): Attempt => ({
  state: error === undefined ? 'ok' : 'failed',
  fromMs: atMs,
  toMs: atMs + tookMs,
});

/** Returns the attempts of each lane. Beside an application's writes, all requests share one lane. */
function groupAttempts(
  { recording, writesTo, requestsTo }: ScenarioOutcome,
  nodes: readonly FaultNode[],
) {
  const lost = new Set(recording.audit?.lost.map(({ value }) => value));
  const nameOfTask = createPlaceNamer(recording);
  // Without a task, a command's place is its target, which would look like another replica.
  const nameOfPlace = (place: string) => {
    const name = nameOfTask(place);
    return Object.values(placesOf('')).some((prefix) => name.startsWith(prefix)) &&
      recording.members.length > 0
      ? '(no task)'
      : name;
  };
  const nodeNames = new Map(nodes.map(({ id, name }) => [id, name]));
  const laneOf = ({ place, node }: RequestSample) => {
    if (writesTo === 'application') return 'requests';
    if (place !== undefined) return nameOfPlace(place);
    return nodeNames.has(node) ? `via ${nodeNames.get(node)}` : 'requests';
  };
  const writes = recording.history
    .filter((one) => one.kind === 'write')
    .map(({ place, value, outcome, startMs, endMs }): Attempt & { lane: string } => ({
      lane: nameOfPlace(place),
      state: lost.has(value) ? 'lost' : outcome,
      fromMs: startMs,
      toMs: endMs,
    }));
  const requests = (requestsTo === 'none' ? [] : countedRequests(recording))
    .filter(({ isSkipped }) => !isSkipped)
    .map((sample) => ({ lane: laneOf(sample), ...attemptOf(sample) }));
  return groupBy([...writes, ...requests], ({ lane }) => lane);
}

/** A replica in which no operation ran gets a lane only if something happened to it. */
function draftLanes(outcome: ScenarioOutcome, nodes: readonly FaultNode[]): Draft[] {
  const { members, exits, faults } = outcome.recording;
  const attempts = groupAttempts(outcome, nodes);
  const names = new Set([
    ...attempts.keys(),
    ...faults.flatMap(({ tasks = [] }) => tasks),
    ...exits.map(({ task }) => task),
    ...members.filter((one) => one.missing || one.downtime.length > 0).map(({ name }) => name),
  ]);
  return [...names].sort(compareNames).map((name) => {
    const member = members.find((one) => one.name === name);
    const own = attempts.get(name) ?? [];
    return {
      name,
      attempts: own,
      isMissing: member?.missing !== undefined,
      spans: [
        ...spansOf(own),
        ...(member?.downtime ?? []).map((one): LaneSpan => ({ state: 'down', ...spanOf(one) })),
        ...exits
          .filter(({ task }) => task === name)
          .map(
            ({ atMs }): LaneSpan => ({ state: 'exit', ...spanOf({ fromMs: atMs, toMs: atMs }) }),
          ),
      ],
    };
  });
}

const countOf = ({ attempts }: Draft, ...states: Attempt['state'][]) =>
  sumOf(attempts, ({ state }) => Number(states.includes(state)));

function resultOf(draft: Draft): Lane['result'] {
  const lost = countOf(draft, 'lost');
  const problems = [...(lost > 0 ? [`${lost} lost`] : []), ...(draft.isMissing ? ['missing'] : [])];
  if (problems.length > 0) return { text: problems.join(', '), tone: 'bad' };
  const { length } = draft.attempts;
  return length === 0 ? '' : `${countOf(draft, 'ok')} of ${length} ok`;
}

/** Keeps the lanes that explain most, and draws the others on top of each other in a last one. */
function fold(drafts: readonly Draft[], lanesMax: number, notes: readonly LaneNote[][]): Draft[] {
  if (drafts.length <= lanesMax) return [...drafts];
  const [findings, faults] = notes.map((all) => new Set(all.flatMap(({ lanes }) => lanes)));
  const weightOf = (draft: Draft) =>
    [
      findings?.has(draft.name),
      draft.isMissing || countOf(draft, 'lost') > 0,
      draft.spans.some(({ state }) => state === 'exit' || state === 'down'),
      draft.attempts.length > 0,
      faults?.has(draft.name),
      countOf(draft, 'failed', 'unknown') > 0,
    ].reduce((weight, isSo) => 2 * weight + Number(Boolean(isSo)), 0);
  const others = drafts
    .map((draft) => ({ draft, weight: weightOf(draft) }))
    .sort((a, b) => b.weight - a.weight)
    .slice(lanesMax - 1)
    .map(({ draft }) => draft);
  return [
    ...drafts.filter((draft) => !others.includes(draft)),
    {
      name: `${others.length} others`,
      attempts: others.flatMap(({ attempts }) => attempts),
      spans: others.flatMap(({ spans }) => spans),
      isMissing: others.some(({ isMissing }) => isMissing),
    },
  ];
}

function faultNote(record: FaultRecord): LaneNote {
  const { fault, fromMs, toMs, tasks = [], isPowerFailure, endedEarly } = record;
  const affected = record.application ?? fault.affected;
  const parts = [
    isPowerFailure ? `${fault.text} (power failure)` : fault.text,
    `${formatTime(fromMs)} to ${formatTime(toMs)}${endedEarly ? ` (${endedEarly})` : ''}`,
    ...(affected ? [`affected ${textOf(affectedCell(record))}`] : []),
  ];
  return { label: parts.join(', '), spans: faultSpans(record), lanes: tasks };
}

/** Lost writes have no row, because the lanes show them. */
function findingNotes(recording: Recording, end: number): LaneNote[] {
  const splits = findSplitBrains(recording).slice(0, ROWS_MAX);
  const primaries = {
    label: 'two primaries',
    spans: splits.map(spanOf),
    // With several pairs, an outline around each of their lanes would pair up the wrong ones.
    lanes:
      splits.length === 1
        ? splits.flatMap(({ places }) => places.map(createPlaceNamer(recording)))
        : [],
  };
  const anomalies = groupAnomalies(recording)
    .filter(({ kind }) => kind !== 'lost')
    .map(({ title, all }) => ({
      label: title,
      spans: joinSpans(
        all.map(({ atMs }) => spanOf({ fromMs: atMs, toMs: atMs })),
        end,
      ),
      lanes: [],
    }));
  return [...(splits.length > 0 ? [primaries] : []), ...anomalies];
}

/** Returns nothing if no operation ran and no task was affected. @param lanesMax At least 2. */
export function chartLanes(
  outcome: ScenarioOutcome,
  nodes: readonly FaultNode[],
  lanesMax = LANES_MAX,
): Lanes | undefined {
  const { recording, writesTo, requestsTo } = outcome;
  const drafts = draftLanes(outcome, nodes);
  if (drafts.length === 0) return undefined;
  const endMs = [
    ...[...recording.steps, ...recording.faults].map(({ toMs }) => toMs),
    ...recording.exits.map(({ atMs }) => atMs),
    ...drafts.flatMap(({ attempts }) => attempts.map(({ fromMs }) => fromMs)),
  ].reduce((a, b) => Math.max(a, b), 1_000);
  const end = endMs / 1000;
  const faults = recording.faults.slice(0, ROWS_MAX).map(faultNote);
  const findings = findingNotes(recording, end);
  const requests = requestsTo === 'built-in' ? "Requests to Shoal's test service" : 'Requests';
  const others = requestsTo === 'none' ? 'Replicas' : requests;
  return {
    kind: 'lanes',
    title: writesTo === 'application' ? 'Writes, by the task in which they ran' : others,
    unit: '',
    end,
    lanes: fold(drafts, lanesMax, [findings, faults]).map((draft) => ({
      name: draft.name,
      result: resultOf(draft),
      spans: [...groupBy(draft.spans, ({ state }) => state).values()]
        .flatMap((spans) => joinSpans(spans, end))
        .map((span) => ({ ...span, to: Math.min(span.to, end) })),
    })),
    faults,
    findings,
    legend: writesTo === 'application' ? WRITE_LEGEND : REQUEST_LEGEND,
  };
}
