/** Turns a node's outcomes into fields of its report. */
import { groupBy } from '../../../base/collections.ts';
import { FAILED_EXCHANGES, FAILED_OPENINGS, packPort } from '../../../model/outcomes.ts';
import { REPORTED_OUTCOMES_MAX, type ReportedOutcomes } from '../wire/node-report.ts';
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

/** Returns the names of the services to whose tasks most recent connections of a published port have failed. */
export function listUnreachedServices(
  all: readonly ReportedOutcomes[],
  ports: readonly { key: string; serviceId: string; serviceName: string }[],
): Set<string> {
  const excused = FAILED.filter((outcome) => outcome !== 'unreachable' && outcome !== 'reset');
  const failing = all.filter(({ way, slices }) => way === 'port' && findStreak(slices, excused));
  const isFailing = ({ key, serviceId }: (typeof ports)[number]) =>
    failing.some(({ subject, port }) => serviceId === subject && parsePortKey(key) === port);
  return new Set(ports.filter(isFailing).map(({ serviceName }) => serviceName));
}
