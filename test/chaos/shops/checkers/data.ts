/** No operation of Shoal takes a quorum away, or starts a second writer. */
import { formatTime } from '../../life/checkers.ts';
import { findService, PROBES } from '../names.ts';
import {
  type Finding,
  isInRestore,
  type Observations,
  overlaps,
  type Period,
  type Request,
} from '../observations.ts';
import { listOutages } from './outages.ts';

/** An election takes one or two seconds, and a write that went to the lost leader has to time out. */
export const WRITE_GAP_MS_MAX = 12_000;

const MEMBERS = PROBES.filter(({ service }) => service === 'etcd');

/** Returns the periods in which a member did not run, for any reason but a restore. */
const listAbsences = (seen: Observations) =>
  MEMBERS.flatMap((probe) => listOutages({ ...seen, disturbances: [] }, probe)).filter(
    (one) => !isInRestore(seen, 'etcd', one),
  );

/** Faults take at most one member away, so Shoal has stopped the other. */
function findDoubleAbsences(seen: Observations): string[] {
  const absences = listAbsences(seen);
  return absences.flatMap((first, index) =>
    absences
      .slice(index + 1)
      .filter((second) => second.via !== first.via && overlaps(first, second))
      .map((second) => {
        const time = formatTime(Math.max(first.fromMs, second.fromMs));
        return `the etcd members on ${first.via} and ${second.via} were both down at ${time}`;
      }),
  );
}

function findWriteGaps(seen: Observations): string[] {
  const { requests } = seen;
  const writes = seen.writes.filter(({ store }) => store === 'etcd');
  const [first, last] = [requests[0], requests.at(-1)];
  if (first === undefined || last === undefined) return [];
  const times = [first.fromMs, ...writes.map(({ atMs }) => atMs), last.fromMs].sort(
    (a, b) => a - b,
  );
  return times
    .map((untilMs, index): Period => ({ fromMs: times[index - 1] ?? untilMs, untilMs }))
    .filter(({ fromMs, untilMs }) => untilMs - fromMs > WRITE_GAP_MS_MAX)
    .filter((gap) => !isInRestore(seen, 'etcd', gap))
    .map(
      ({ fromMs, untilMs }) =>
        `etcd accepted no write from ${formatTime(fromMs)} to ${formatTime(untilMs)}`,
    );
}

export const checkQuorum = (seen: Observations): Finding[] =>
  [findDoubleAbsences, findWriteGaps]
    .flatMap((find) => find(seen))
    .map((text) => ({ checker: 'quorum', text }));

const startsWith = (list: readonly string[], start: readonly string[]) =>
  start.every((item, index) => list[index] === item);

/**
 * Two writers on one volume take turns in its list of writers, so one appears twice. A writer on another copy of the
 * data has a list that does not continue the replica's.
 */
export function checkWriters(seen: Observations): Finding[] {
  const longest = new Map<string, readonly string[]>();
  const texts = new Map<string, string>();
  const examine = ({ service, answer, fromMs }: Request) => {
    const { isPinned, replicas } = findService(service);
    if (!isPinned || answer === undefined) return;
    const { writers, node } = answer;
    const replica = replicas === 1 ? service : `${service} on ${node}`;
    if (texts.has(replica)) return;
    const known = longest.get(replica) ?? [];
    const time = formatTime(fromMs);
    if (new Set(writers).size < writers.length)
      texts.set(replica, `${replica} had two writers on one volume at ${time}`);
    else if (startsWith(writers, known)) longest.set(replica, writers);
    else if (!startsWith(known, writers))
      texts.set(replica, `${replica} wrote to another copy of its data on ${node} at ${time}`);
  };
  for (const request of seen.requests) examine(request);
  return [...texts.values()].map((text) => ({ checker: 'writer', text }));
}
