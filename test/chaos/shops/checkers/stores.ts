/** The data stores keep what they have acknowledged, also through a restore, and work when a command says so. */
import { formatTime } from '../../life/checkers.ts';
import { findService, isStore } from '../names.ts';
import {
  type Finding,
  type Observations,
  overlaps,
  type Period,
  type Reading,
  type Restore,
} from '../observations.ts';
import { WRITE_GAP_MS_MAX } from './data.ts';
import { RECOVERY_MS_MAX, stopsTasks } from './outages.ts';

/** A restore discards the writes from the start of its backup until the members start again. */
function findDiscarded({ requests }: Observations, restore: Restore): Period {
  const failures = requests.filter(
    (one) => one.service === restore.store && !one.answer && overlaps(one, restore),
  );
  const stoppedMs = Math.max(restore.fromMs, ...failures.map(({ fromMs }) => fromMs));
  return { fromMs: restore.backupMs, untilMs: stoppedMs };
}

function findLost(seen: Observations, { store, atMs, keys }: Reading): string[] {
  const restores = seen.restores.filter((one) => one.store === store && one.fromMs < atMs);
  const discarded = restores.map((restore) => findDiscarded(seen, restore));
  const lost = seen.writes.filter(
    (one) =>
      one.store === store &&
      one.atMs < atMs &&
      !keys.has(one.key) &&
      !discarded.some(({ fromMs, untilMs }) => one.atMs >= fromMs && one.atMs <= untilMs),
  );
  if (lost[0] === undefined) return [];
  const cause = lost[0].atMs < (restores.at(-1)?.backupMs ?? 0) ? ', before its backup' : '';
  const time = formatTime(lost[0].atMs);
  return [`${store} has lost ${lost.length} acknowledged writes, from ${time}${cause}`];
}

export const checkKeys = (seen: Observations): Finding[] =>
  [...new Set(seen.readings.flatMap((reading) => findLost(seen, reading)))].map((text) => ({
    checker: 'keys',
    text,
  }));

/** A task's page answers even if its server does not work, so a report of success also needs a write. */
export function checkWritable(seen: Observations): Finding[] {
  const endMs = seen.requests.at(-1)?.fromMs ?? 0;
  return seen.claims.flatMap(({ service, source, isServed, fromMs }) => {
    const period = { fromMs, untilMs: fromMs + WRITE_GAP_MS_MAX };
    if (!isServed || !isStore(service) || period.untilMs > endMs) return [];
    const isDisturbed = seen.disturbances.some(
      (one) =>
        service === 'postgres' &&
        stopsTasks(one) &&
        one.node === findService(service).node &&
        overlaps({ fromMs: one.fromMs, untilMs: one.untilMs + RECOVERY_MS_MAX }, period),
    );
    const isWritten = seen.writes.some(
      ({ store, atMs }) => store === service && atMs >= fromMs && atMs <= period.untilMs,
    );
    if (isWritten || isDisturbed) return [];
    const text = `at ${formatTime(fromMs)}, ${source} says of ${service} that all is well, but it accepts no write`;
    return [{ checker: 'truth', text }];
  });
}

/** Members that update together never run two versions at a time. */
export function checkTogether({ requests }: Observations): Finding[] {
  const lives = new Map<string, Period & { service: string; version: string }>();
  for (const { service, answer, fromMs, untilMs } of requests) {
    if (answer === undefined || !findService(service).isTogether) continue;
    // The process certainly ran from the end of its first request to the start of its last.
    const first = lives.get(answer.instance)?.fromMs ?? untilMs;
    const life = { service, version: answer.version, fromMs: first, untilMs: fromMs };
    lives.set(answer.instance, life);
  }
  const all = [...lives.values()];
  const texts = all.flatMap((old, index) =>
    all
      .slice(index + 1)
      .filter((one) => one.service === old.service && one.version !== old.version)
      .filter((one) => overlaps(one, old))
      .map((one) => `${one.service} ran ${old.version} and ${one.version} at the same time`),
  );
  return [...new Set(texts)].map((text) => ({ checker: 'together', text }));
}
