import { type RunRestic, TRANSFER_MS_MAX } from './extract.ts';

/** restic exits with 1 for any failure, so only its last message tells errors from a check that could not run. */
const HAS_ERRORS = /Fatal: (?:repository contains errors|LoadIndex returned errors)/;
/** It also counts a file that it could not download as an error. */
const DOWNLOAD = /download error|failed to download|^Load\(</;
const UNREACHABLE =
  /dial tcp|connection (?:reset|refused|lost)|timeout|timed out|deadline exceeded|broken pipe|ssh command exited|Service Unavailable|Bad Gateway|circuit breaker open/i;
const CORRUPTION =
  /does not match|verification failed|invalid data|does not exist|no such file|unexpected file size|not found in|decompress/;
const CAUSE_CHARS_MAX = 200;

export class DamageError extends Error {}

/** @throws DamageError if the check has found errors in the repository that no outage explains. */
export async function checkRepository(run: RunRestic, subset: string): Promise<void> {
  let hasErrors = false;
  let isCorrupt = false;
  let outage: string | undefined;
  await run(['check', `--read-data-subset=${subset}`], {
    timeoutMs: TRANSFER_MS_MAX,
    onErrorLine(line) {
      hasErrors ||= HAS_ERRORS.test(line);
      isCorrupt ||= CORRUPTION.test(line);
      if (DOWNLOAD.test(line) && UNREACHABLE.test(line)) outage ??= line.slice(0, CAUSE_CHARS_MAX);
    },
  }).catch((error) => {
    if (!hasErrors) throw error;
    if (outage === undefined || isCorrupt) throw new DamageError(error.message, { cause: error });
    throw new Error(
      `restic could not download all that it checks (${outage}): check the connection to the repository`,
    );
  });
}
