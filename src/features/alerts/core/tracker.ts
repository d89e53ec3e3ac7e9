/**
 * Decides when a problem has lasted long enough, and when it is over.
 *
 * Each problem has a leaky bucket, which fills while the problem is listed and drains ten times more slowly while it is
 * not. A glitch never fills it, but a crash loop does, although its tasks look healthy between crashes. A timer that
 * restarts at each recovery would miss that. Only observed time counts, so clock steps and elections fire nothing.
 * An event, such as a rollback, is due when it is first seen.
 */

import type { Problem } from '../../../health/problems/index.ts';
import { OPEN_ALERTS_MAX, type OpenAlert } from '../../../model/alerts/state.ts';
import { type FiringAlert, truncate } from '../wire/message.ts';
import { isEvent, keyOf, type Observation } from './observation.ts';
import type { Timing } from './timing.ts';

const DRAIN_RATE = 0.1;
const TRACKS_MAX = 2 * OPEN_ALERTS_MAX;
const NODES_MAX = 8;
const TEXT_BYTES_MAX = 600;
const EVIDENCE_MAX = 4;

export type OpenAlerts = ReadonlyMap<string, OpenAlert>;

interface Track {
  /** Absent for an alert of a previous leader, until this one sees the problem. */
  problem?: Problem;
  levelMs: number;
  /** A second bucket, which counts only while the problem is worse than the receiver knows. */
  worseMs: number;
  absentMs: number;
  /** The longest absence after which the problem returned. */
  gapMs: number;
  /** The bucket has filled. This stays set until delivery, so a receiver's outage loses nothing. */
  isDue: boolean;
}

const EMPTY: Track = { levelMs: 0, worseMs: 0, absentMs: 0, gapMs: 0, isDue: false };

/** The first sighting counts as a whole interval, although the problem may have just begun. */
const capacityOf = ({ afterMs, checkMs }: Timing) => afterMs + checkMs;

/** Problems of several nodes have the swarm as their object, so a second partition has the key of the first. */
function isWorse(problem: Problem | undefined, sent: OpenAlert | undefined): boolean {
  if (problem === undefined || sent === undefined) return false;
  if (problem.severity === 'failure' && sent.severity === 'warning') return true;
  const canSpread = sent.object.kind === 'swarm' && sent.nodes.length < NODES_MAX;
  return canSpread && problem.nodes.some((name) => !sent.nodes.includes(name));
}

export class Tracker {
  readonly #tracks = new Map<string, Track>();
  #observedAtMs = -Infinity;

  observe(seen: Observation, open: OpenAlerts, timing: Timing, nowMs: number): void {
    const elapsedMs = nowMs - this.#observedAtMs;
    const stepMs = elapsedMs > 2 * timing.checkMs ? timing.checkMs : elapsedMs;
    this.#observedAtMs = nowMs;
    const advance = (levelMs: number, isPresent: boolean) => {
      const addedMs = isPresent ? stepMs : 0;
      const leftMs = Math.max(0, levelMs - DRAIN_RATE * (elapsedMs - addedMs));
      return Math.min(leftMs + addedMs, capacityOf(timing));
    };

    const present = new Map<string, Problem>();
    for (const problem of seen.problems) {
      const key = keyOf(problem);
      if (!present.has(key) || isWorse(problem, open.get(key))) present.set(key, problem);
    }
    for (const key of [...open.keys(), ...present.keys()])
      if (!this.#tracks.has(key) && (open.has(key) || this.#tracks.size < TRACKS_MAX))
        this.#tracks.set(key, { ...EMPTY, gapMs: open.get(key)?.gapMs ?? 0 });

    for (const [key, track] of this.#tracks) {
      const problem = present.get(key);
      track.levelMs = advance(track.levelMs, problem !== undefined);
      track.worseMs = advance(track.worseMs, isWorse(problem, open.get(key)));
      track.isDue ||= track.levelMs >= capacityOf(timing);
      if (problem !== undefined) {
        track.problem = problem;
        track.isDue ||= isEvent(problem);
        track.gapMs = Math.max(track.gapMs, track.absentMs);
        track.absentMs = 0;
        continue;
      }
      const alert = open.get(key) ?? (track.problem && describe(track.problem, track, 0));
      track.absentMs = alert && seen.isHidden(alert) ? 0 : track.absentMs + stepMs;
      if (track.levelMs === 0 && !track.isDue && !open.has(key)) this.#tracks.delete(key);
    }
  }

  /** Returns what the receiver does not know yet, failures first. */
  listChanges(open: OpenAlerts, timing: Timing, era: number) {
    const firing: FiringAlert[] = [];
    const resolved: OpenAlert[] = [];
    for (const [key, track] of this.#tracks) {
      const sent = open.get(key);
      const due = track.isDue && track.problem ? describe(track.problem, track, era) : undefined;
      const holdMs = Math.min(Math.max(timing.afterMs, 2 * track.gapMs), timing.holdMsMax);
      const hasWorsened = isWorse(track.problem, sent) && track.worseMs >= capacityOf(timing);
      const hasRecurred = due !== undefined && isEvent(due) && due.sinceMs !== sent?.sinceMs;
      const known = sent ?? due;
      if (known && track.absentMs >= holdMs) resolved.push(known);
      // After a restore, the record of what was sent is as old as the snapshot.
      else if (due && (sent?.era !== era || hasWorsened || hasRecurred)) {
        const nodes = [...new Set([...due.nodes, ...(sent?.nodes ?? [])])].slice(0, NODES_MAX);
        firing.push({ ...due, nodes });
      }
    }
    firing.sort((a, b) => Number(b.severity === 'failure') - Number(a.severity === 'failure'));
    let room = OPEN_ALERTS_MAX - open.size;
    return { firing: firing.filter(({ key }) => open.has(key) || room-- > 0), resolved };
  }

  /** The bucket stays half full, so a relapse is reported sooner, and is recognized as flapping. */
  resolve(key: string, { afterMs }: Timing): void {
    const track = this.#tracks.get(key);
    if (track === undefined) return;
    track.isDue = false;
    track.levelMs = Math.min(track.levelMs, afterMs / 2);
    track.worseMs = 0;
  }

  /** Another manager takes over. Unsent problems keep their levels, so frequent elections cannot silence them. */
  standBy(open: OpenAlerts): void {
    for (const [key, track] of this.#tracks) {
      track.isDue = false;
      if (open.has(key)) this.#tracks.delete(key);
    }
  }
}

function describe(problem: Problem, { gapMs }: Track, era: number): FiringAlert {
  const { code, object, sinceMs } = problem;
  return {
    key: keyOf(problem),
    code,
    severity: problem.severity === 'failure' ? 'failure' : 'warning',
    object,
    summary: truncate(problem.summary, TEXT_BYTES_MAX),
    remedy: truncate(problem.remedy, TEXT_BYTES_MAX),
    evidence: problem.evidence.slice(0, EVIDENCE_MAX).map((one) => truncate(one, TEXT_BYTES_MAX)),
    nodes: problem.nodes.slice(0, NODES_MAX),
    sinceMs,
    gapMs: Math.round(gapMs),
    era,
  };
}
