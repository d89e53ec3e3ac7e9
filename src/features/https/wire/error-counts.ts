/** During an update the leader asks each node with a proxy how many requests have failed (ADR 65). */
import * as z from 'zod';

export const ERROR_COUNTS_PATH = '/shoal/v1/https/error-counts';
/** A node counts requests in intervals of this length, and keeps this many. */
export const INTERVAL_MS = 500;
export const INTERVALS_MAX = 120;
export const WATCHED_UPDATES_MAX = 64;

const amount = z.number().min(0);
const name = z.string().max(1024);

/** Ages stand for times, because the clocks of nodes may differ. */
const watchedUpdate = z.object({
  service: name,
  /** Every leader names an update by the same text. */
  update: name,
  ageMs: amount,
  /** The first new task has run for this long. It is 0 until one runs. */
  runningMs: amount,
});
export type WatchedUpdate = z.infer<typeof watchedUpdate>;
export const errorQuestion = z.object({ updates: z.array(watchedUpdate).max(WATCHED_UPDATES_MAX) });

/** The newest interval comes first. `errors` are the requests that were answered with 5xx. */
const intervals = z.array(z.object({ requests: amount, errors: amount })).max(INTERVALS_MAX);
export type ErrorInterval = z.infer<typeof intervals>[number];

/** `before` ends with the start of the update, and `after` begins when its first task runs. */
const errorCounts = z.object({ update: name, before: intervals, after: intervals });
export type ErrorCounts = z.infer<typeof errorCounts>;
export const errorAnswer = z.object({ counts: z.array(errorCounts).max(WATCHED_UPDATES_MAX) });
