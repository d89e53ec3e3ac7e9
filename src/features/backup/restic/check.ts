import { type RunRestic, TRANSFER_MS_MAX } from './extract.js';

/** restic exits with 1 for any failure, so only its last message tells damage from a check that could not run. */
const DAMAGE = /Fatal: (?:repository contains errors|LoadIndex returned errors)/;

export class DamageError extends Error {}

/** @throws DamageError if the check has found errors in the repository. */
export async function checkRepository(run: RunRestic, subset: string): Promise<void> {
  let isDamaged = false;
  await run(['check', `--read-data-subset=${subset}`], {
    timeoutMs: TRANSFER_MS_MAX,
    onErrorLine(line) {
      isDamaged ||= DAMAGE.test(line);
    },
  }).catch((error) => {
    throw isDamaged ? new DamageError(error.message, { cause: error }) : error;
  });
}
