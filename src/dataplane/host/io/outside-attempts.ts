import { queryNftSet } from '../../io/index.ts';
import { EGRESS_TABLE, REACHED, TRIED } from '../core/egress-items.ts';
import { FAILOVER_TABLE } from '../core/failover-items.ts';

/** The kernel keeps the ages in ticks of up to 10 ms, and the two sets are read one after the other. */
const SLACK_MS = 200;

/** A task has begun a TCP connection to an IPv4 address outside its networks. */
export interface OutsideAttempt {
  readonly address: string;
  readonly port: number;
  readonly ageMs: number;
  /** The destination has accepted a connection `since` the attempt, only `before` it, or `never` within the hour. */
  readonly reached: 'since' | 'before' | 'never';
  /** The task has stayed on the host's route, while others have moved to the active uplink. */
  readonly isLeft?: true;
}

/** @param suffix Selects a sample of the failover table. */
function readSet({ name, timeoutMs }: typeof TRIED, suffix = '') {
  const elements = suffix
    ? queryNftSet('inet', FAILOVER_TABLE, name + suffix)
    : queryNftSet('ip', EGRESS_TABLE, name);
  return elements?.map(({ key, expiresMs }) => ({
    address: key.subarray(0, 4).join('.'),
    port: key.readUInt16BE(4),
    ageMs: timeoutMs - expiresMs,
  }));
}

const keyOf = ({ address, port }: { address: string; port: number }) => `${address} ${port}`;

/** Returns `undefined` if the sample does not exist. */
function readSample(suffix = ''): OutsideAttempt[] | undefined {
  const tried = readSet(TRIED, suffix);
  if (tried === undefined || tried.length === 0) return tried && [];
  const reached = readSet(REACHED, suffix) ?? [];
  // A set that is nearly full may have missed answers, because expired elements keep their places for a while.
  if (reached.length > 0.9 * REACHED.size) return [];
  const ages = new Map(reached.map((one) => [keyOf(one), one.ageMs]));
  const known = new Set((suffix ? (readSet(REACHED) ?? []) : reached).map(keyOf));
  return tried.map((attempt) => {
    const isAnswered = (ages.get(keyOf(attempt)) ?? Infinity) <= attempt.ageMs + SLACK_MS;
    if (isAnswered) return { ...attempt, reached: 'since' };
    return { ...attempt, reached: known.has(keyOf(attempt)) ? 'before' : 'never' };
  });
}

/** Reads the sample of the last minute, oldest first. The sets start empty whenever their table is replaced. */
export function listOutsideAttempts(): OutsideAttempt[] {
  const left = readSample('_left')?.map((one) => ({ ...one, isLeft: true as const }));
  const attempts = left ? [...left, ...(readSample('_moved') ?? [])] : (readSample() ?? []);
  return attempts.sort((a, b) => b.ageMs - a.ageMs);
}
