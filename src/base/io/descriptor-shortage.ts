import { constants } from 'node:os';
import { errorCode, firstError, toError } from '../error.ts';

const NAMES: ReadonlySet<unknown> = new Set(['EMFILE', 'ENFILE']);
const NUMBERS: ReadonlySet<unknown> = new Set([constants.errno.EMFILE, constants.errno.ENFILE]);

/** Node names the cause in `code`, Shoal's own system calls in `detail`, and `os.networkInterfaces` only by its number. */
export function isDescriptorShortage(caught: unknown): boolean {
  const error = firstError(caught);
  if (!(error instanceof Error)) return false;
  const { errno, detail } = error as { errno?: unknown; detail?: { errno?: unknown } };
  return (
    NAMES.has(errorCode(error)) ||
    NAMES.has(detail?.errno) ||
    NUMBERS.has(errno) ||
    isDescriptorShortage(error.cause)
  );
}

const REPORT_INTERVAL_MS = 10_000;

/**
 * Handles this thread's uncaught exceptions and unhandled rejections.
 *
 * Almost any system call can fail for lack of a file descriptor, even listing the host's addresses, and in a timer
 * nothing catches that. It is a passing condition and no bug, and an exit would drop all the work that needs no new
 * descriptor. So only that one callback is lost, and the next run of its timer repeats the work.
 *
 * @param onShortage Is called at most every 10 s.
 * @param onOther Gets all other errors, and should end the process. The default ends a worker thread with the error.
 */
export function surviveDescriptorShortage(
  onShortage: (error: Error) => void = () => {},
  onOther: (error: Error) => void = (error) => {
    throw error;
  },
): void {
  let reportedAtMs = Number.NEGATIVE_INFINITY;
  process.on('uncaughtException', (error) => {
    if (!isDescriptorShortage(error)) return onOther(toError(error));
    if (performance.now() - reportedAtMs < REPORT_INTERVAL_MS) return;
    reportedAtMs = performance.now();
    onShortage(error);
  });
}
