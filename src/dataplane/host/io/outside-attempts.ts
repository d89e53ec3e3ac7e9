import { queryNftSet } from '../../io/index.js';
import { EGRESS_TABLE, REACHED, TRIED } from '../core/egress-items.js';

/** The kernel keeps the ages in ticks of up to 10 ms, and the two sets are read one after the other. */
const SLACK_MS = 200;

/** A task has begun a TCP connection to an IPv4 address outside its networks. */
export interface OutsideAttempt {
  readonly address: string;
  readonly port: number;
  readonly ageMs: number;
  /** The destination has accepted a connection `since` the attempt, only `before` it, or `never` within the hour. */
  readonly reached: 'since' | 'before' | 'never';
}

function readSet({ name, timeoutMs }: typeof TRIED) {
  return (queryNftSet('ip', EGRESS_TABLE, name) ?? []).map(({ key, expiresMs }) => ({
    address: key.subarray(0, 4).join('.'),
    port: key.readUInt16BE(4),
    ageMs: timeoutMs - expiresMs,
  }));
}

/** Reads the sample of the last minute, oldest first. The sets start empty whenever their table is replaced. */
export function listOutsideAttempts(): OutsideAttempt[] {
  const tried = readSet(TRIED);
  const reached = tried.length === 0 ? [] : readSet(REACHED);
  // A set that is nearly full may have missed answers, because expired elements keep their places for a while.
  if (reached.length > 0.9 * REACHED.size) return [];
  const ages = new Map(reached.map(({ address, port, ageMs }) => [`${address} ${port}`, ageMs]));
  return tried
    .sort((a, b) => b.ageMs - a.ageMs)
    .map((attempt) => {
      const ageMs = ages.get(`${attempt.address} ${attempt.port}`);
      if (ageMs === undefined) return { ...attempt, reached: 'never' };
      return { ...attempt, reached: ageMs <= attempt.ageMs + SLACK_MS ? 'since' : 'before' };
    });
}
