/** Turns a node's outcomes into fields of its report. */
import { groupBy } from '../../../base/collections.ts';
import { FAILED_EXCHANGES, FAILED_OPENINGS, packPort } from '../../../model/outcomes.ts';
import {
  type FailingPort,
  LISTED_MAX,
  REPORTED_OUTCOMES_MAX,
  type ReportedOutcomes,
} from '../wire/node-report.ts';
import { findStreak } from './streak.ts';

const FAILED = [...FAILED_OPENINGS, ...FAILED_EXCHANGES];

export const parsePortKey = (key: string) =>
  packPort(key.slice(0, 3), Number.parseInt(key.slice(4), 10));

/** Joins the outcomes of a node's executors. Only those with failures keep their slices, and they come first. A lookup needs a streak. */
export function reportOutcomes(all: readonly ReportedOutcomes[]): ReportedOutcomes[] {
  const groups = groupBy(all, ({ way, subject, port }) => `${way} ${subject} ${port}`);
  return Array.from(groups.values(), (same) => {
    const slices = same.flatMap((one) => one.slices);
    const hasFailed = slices.some(({ counts }) => FAILED.some((outcome) => counts[outcome]));
    const seen = [...new Set(same.flatMap((one) => one.seen))];
    return { ...same[0], seen, slices: hasFailed ? slices : [] };
  })
    .filter(({ way, slices }) => way !== 'lookup' || findStreak(slices))
    .sort((a, b) => b.slices.length - a.slices.length)
    .slice(0, REPORTED_OUTCOMES_MAX);
}

/** Returns the field `failingPorts`, which is all that a manager of release 0.5 reads of a node's outcomes. */
export function listFailingPorts(
  all: readonly ReportedOutcomes[],
  ports: readonly { key: string; serviceId: string; serviceName: string }[],
): FailingPort[] {
  const excused = FAILED.filter((outcome) => outcome !== 'unreachable' && outcome !== 'reset');
  return all
    .flatMap(({ way, subject, port, slices }) => {
      const streak = way === 'port' ? findStreak(slices, excused) : undefined;
      if (streak === undefined) return [];
      const { failures, attempts, firstAgeMs } = streak;
      const since = { ageMs: firstAgeMs, isFirstSeen: true };
      return ports
        .filter(({ key, serviceId }) => serviceId === subject && parsePortKey(key) === port)
        .map(({ key: port, serviceName: service }) => ({
          port,
          service,
          failures,
          attempts,
          since,
        }));
    })
    .slice(0, LISTED_MAX);
}
