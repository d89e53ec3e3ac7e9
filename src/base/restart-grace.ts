import { parseDurationMs } from './duration.js';
import { LabelReader } from './label-reader.js';
import type { Labels } from './swarm-model.js';

/** Time that a node keeps its tasks and endpoints while its host is up and its agent is not running. */
export const RESTART_GRACE_MS = 60_000;
/** Gossip forgets a member after a day. */
const RESTART_GRACE_MS_MAX = 24 * 3_600_000;

/** Reads the label `shoal.restart-grace` of a node or its agent. An invalid value gives the default. */
export function readRestartGrace(labels: Labels): {
  readonly graceMs: number;
  readonly problem: string | undefined;
} {
  const reader = new LabelReader(labels, 'is not valid');
  const graceMs = reader.read(
    'shoal.restart-grace',
    RESTART_GRACE_MS,
    (text) => {
      const durationMs = parseDurationMs(text);
      return durationMs !== undefined && durationMs <= RESTART_GRACE_MS_MAX
        ? durationMs
        : undefined;
    },
    'a duration from 0 to 24h, such as 90s or 10m',
  );
  return { graceMs, problem: reader.problems[0] };
}
