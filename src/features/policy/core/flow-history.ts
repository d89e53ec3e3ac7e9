import { addCount } from '../../../base/collections.ts';
import {
  type AgedEdge,
  EDGES_MAX,
  type Edge,
  FLOW_WINDOW_MS,
  type FlowLine,
  formatEdgeKey,
  MANY_OUTSIDE,
  type NodeFlows,
  OUTSIDE,
} from '../../../model/policy/flows.ts';

/** A pair has edges for this many ports, so that a port scan does not crowd out the other edges. */
export const PAIR_PORTS_MAX = 64;
/** Older points are summed by the minute. A reader that follows the flows asks again within this time. */
const DETAILED_MS = 30_000;
const MINUTE_MS = 60_000;

/** Times and counts alternate, and the times ascend. */
type Points = number[];

interface Entry {
  readonly edge: Edge;
  readonly points: Points;
}

/** Returns the edge that stands for the further ports of a pair, or for further addresses outside. */
const fold = (edge: Edge): Edge =>
  edge.destination.startsWith(OUTSIDE)
    ? { ...edge, destination: MANY_OUTSIDE }
    : { ...edge, port: 0 };
const pairOf = (edge: Edge) => formatEdgeKey(fold(edge));

/** Keeps one node's counts of flows for an hour. When it is full, the edge that was seen least recently gives way. */
export class FlowHistory {
  /** The entries are in the order in which they were last seen. */
  readonly #entries = new Map<string, Entry>();
  readonly #portsOfPair = new Map<string, number>();
  readonly #uncounted: Points = [];
  readonly #startMs: number;
  #lastMs: number;

  /** @param startMs The node has counted since this time. */
  constructor(startMs: number) {
    this.#startMs = startMs;
    this.#lastMs = startMs;
  }

  /** Rebuilds a history from the results of `save` and `add`. Times in the future, after a step of the clock, are moved back. */
  static restore(lines: readonly FlowLine[], nowMs: number): FlowHistory {
    const times = lines.flatMap(({ start, edges, uncounted }) => [
      start?.atMs ?? 0,
      ...[uncounted, ...edges.map(([, points]) => points)].map((points) => points.at(-2) ?? 0),
    ]);
    const shiftMs = times.reduce((max, atMs) => Math.max(max, atMs - nowMs), 0);
    const shifted = (points: readonly number[]) =>
      points.map((value, i) => (i % 2 ? value : value - shiftMs));
    const history = new FlowHistory((lines[0]?.start?.atMs ?? nowMs + shiftMs) - shiftMs);
    for (const { edges, uncounted } of lines)
      history.#apply(
        edges.map(([edge, points]) => [edge, shifted(points)]),
        shifted(uncounted),
      );
    history.#lastMs = nowMs;
    history.#expire(nowMs);
    return history;
  }

  /** @returns The line to append to those of `save`. */
  add(flows: readonly (Edge & { count: number })[], overflow: number, nowMs: number): FlowLine {
    // Each call gets its own time, which serves as a cursor.
    const atMs = Math.max(Math.floor(nowMs), this.#lastMs + 1);
    this.#lastMs = atMs;
    const line: FlowLine = {
      schema: 1,
      edges: flows.map(({ count, ...edge }) => [edge, [atMs, count]]),
      uncounted: overflow > 0 ? [atMs, overflow] : [],
    };
    this.#expire(atMs);
    this.#apply(line.edges, line.uncounted);
    return line;
  }

  /** @param afterMs Only later flows are read. Those older than 30 s have the last time of their minute. */
  read(afterMs: number, nowMs: number, isWanted: (edge: Edge) => boolean = () => true): NodeFlows {
    const fromMs = Math.max(afterMs, nowMs - FLOW_WINDOW_MS);
    const ageOf = (atMs = 0) => Math.max(0, Math.round(nowMs - atMs));
    const edges: AgedEdge[] = [];
    for (const { edge, points } of this.#entries.values()) {
      if ((points.at(-2) ?? 0) <= fromMs || !isWanted(edge)) continue;
      const recent = pointsAfter(points, fromMs);
      const ages = { firstAgeMs: ageOf(recent[0]), lastAgeMs: ageOf(recent.at(-2)) };
      edges.push({ ...edge, count: sumOf(recent), ...ages });
    }
    return {
      edges,
      uncounted: sumOf(pointsAfter(this.#uncounted, fromMs)),
      coveredMs: ageOf(Math.max(fromMs, this.#startMs)),
      cursor: this.#lastMs,
    };
  }

  save(nodeId: string): FlowLine {
    return {
      schema: 1,
      start: { nodeId, atMs: this.#startMs },
      edges: Array.from(this.#entries.values(), ({ edge, points }) => [edge, points]),
      uncounted: this.#uncounted,
    };
  }

  #apply(edges: FlowLine['edges'], uncounted: readonly number[]): void {
    append(this.#uncounted, uncounted);
    for (const [given, points] of edges) {
      const isFolded =
        !this.#entries.has(formatEdgeKey(given)) &&
        (this.#portsOfPair.get(pairOf(given)) ?? 0) >= PAIR_PORTS_MAX;
      const edge = isFolded ? fold(given) : given;
      const key = formatEdgeKey(edge);
      const entry = this.#entries.get(key) ?? this.#create(edge, points.at(-2) ?? 0);
      this.#entries.delete(key);
      this.#entries.set(key, entry);
      append(entry.points, points);
    }
  }

  #create(edge: Edge, atMs: number): Entry {
    for (const [key, oldest] of this.#entries) {
      if (this.#entries.size < EDGES_MAX) break;
      append(this.#uncounted, [atMs, Math.max(sumOf(oldest.points), 1)]);
      this.#delete(key, oldest);
    }
    this.#countPort(edge, 1);
    return { edge, points: [] };
  }

  #expire(nowMs: number): void {
    for (const [key, entry] of this.#entries) {
      if ((entry.points.at(-2) ?? 0) > nowMs - FLOW_WINDOW_MS) break;
      this.#delete(key, entry);
    }
  }

  #delete(key: string, { edge }: Entry): void {
    this.#entries.delete(key);
    this.#countPort(edge, -1);
  }

  #countPort(edge: Edge, change: number): void {
    if (formatEdgeKey(edge) !== pairOf(edge)) addCount(this.#portsOfPair, pairOf(edge), change);
  }
}

/** Adds later points, sums the older ones by the minute, and drops those before the window. */
function append(points: Points, more: readonly number[]): void {
  if (more.length < 2) return;
  const all = [...points, ...more];
  const newestMs = more.at(-2) ?? 0;
  points.length = 0;
  for (let i = 0; i + 1 < all.length; i += 2) {
    const [atMs = 0, count = 0, beforeMs = -1] = [all[i], all[i + 1], points.at(-2)];
    if (atMs <= newestMs - FLOW_WINDOW_MS) continue;
    const sharesMinute =
      atMs < newestMs - DETAILED_MS &&
      Math.floor(atMs / MINUTE_MS) === Math.floor(beforeMs / MINUTE_MS);
    const [, before = 0] = atMs <= beforeMs || sharesMinute ? points.splice(-2) : [];
    points.push(Math.max(atMs, beforeMs), before + count);
  }
}

function pointsAfter(points: Points, afterMs: number): Points {
  const at = points.findIndex((value, i) => i % 2 === 0 && value > afterMs);
  return at < 0 ? [] : points.slice(at);
}

const sumOf = (points: Points) => points.reduce((sum, value, i) => sum + (i % 2 ? value : 0), 0);
