import { compileExtractor } from '../../base/pattern.ts';
import { formatMs } from './assertions.ts';

/** Output beyond this length is cut from the front. The final read of `writes` needs this much. */
export const OUTPUT_CHARS_MAX = 16 << 20;
const RECORDED_CHARS_MAX = 4_096;
const QUOTED_CHARS_MAX = 200;

export interface CommandOutcome {
  /** `unknown`: the command may have started, but its task or the connection ended. */
  readonly status: 'succeeded' | 'failed' | 'timeout' | 'not-started' | 'unknown';
  /** The status in words. */
  readonly detail: string;
  readonly exitCode?: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** What a command's status means in a history. */
export const OPERATION_OUTCOMES = {
  succeeded: 'ok',
  failed: 'failed',
  'not-started': 'failed',
  timeout: 'unknown',
  unknown: 'unknown',
} as const;

/** The exit codes, or a pattern for the output, with which a client reports that the server refused a write. */
export type Rejection = readonly number[] | string;

/** If the scenario says what a rejection looks like, any other failure may be the client's own timeout. */
export function classifyWrite(result: CommandOutcome, rejection: Rejection | undefined) {
  const outcome = OPERATION_OUTCOMES[result.status];
  // Without an exit code, there was no task to run it in.
  if (rejection === undefined || outcome !== 'failed' || result.exitCode === undefined)
    return outcome;
  if (typeof rejection !== 'string')
    return rejection.includes(result.exitCode) ? 'failed' : 'unknown';
  const find = compileExtractor(`(${rejection})`);
  const lines = recordedOutput(result).split(/\r?\n/);
  return lines.some((line) => find?.(line) !== undefined) ? 'failed' : 'unknown';
}

/** Notices a `rejected` that matches nothing, and so leaves `writes.failed.stored` with nothing to check. */
export class RejectionTally {
  readonly #rejection: Rejection | undefined;
  #hasMatched = false;
  #unmatched = 0;
  #example = '';

  constructor(rejection: Rejection | undefined) {
    this.#rejection = rejection;
  }

  classify(result: CommandOutcome) {
    const outcome = classifyWrite(result, this.#rejection);
    if (result.status !== 'failed') return outcome;
    if (outcome === 'failed') this.#hasMatched = true;
    else if (this.#unmatched++ === 0) this.#example = describeOutcome(result);
    return outcome;
  }

  get warnings(): string[] {
    if (this.#hasMatched || this.#unmatched === 0) return [];
    return [
      `'rejected' matched none of the ${this.#unmatched} failed writes, so all count as indeterminate: compare it with the first (${this.#example})`,
    ];
  }
}

export type CommandOutput = Pick<CommandOutcome, 'stdout' | 'stderr'>;

/** A pipeline hides exit code 127, and a syntax error has no code of its own, so the shell's message must tell. */
const isShellError = (line: string) =>
  /^(?:\/bin\/)?sh: /.test(line) &&
  /not found$|syntax error|unexpected EOF|bad substitution/i.test(line);

export function exited(exitCode: number, { stdout, stderr }: CommandOutput): CommandOutcome {
  const result = { exitCode, stdout, stderr, detail: `exit code ${exitCode}` };
  if (exitCode === 0) return { ...result, status: 'succeeded' };
  if (exitCode === 126 || exitCode === 127 || stderr.split('\n').some(isShellError))
    return { ...result, status: 'not-started', detail: `could not be started (${result.detail})` };
  // SIGKILL comes from the end of the task, not from the application's answer.
  if (exitCode === 137) return { ...result, status: 'unknown', detail: 'was killed' };
  return { ...result, status: 'failed' };
}

export const timedOut = (timeoutMs: number, { stdout, stderr }: CommandOutput): CommandOutcome => ({
  status: 'timeout',
  detail: `timed out after ${formatMs(timeoutMs)}`,
  stdout,
  stderr,
});

export const withoutResult = (
  status: 'not-started' | 'unknown',
  detail: string,
): CommandOutcome => ({
  status,
  detail,
  stdout: '',
  stderr: '',
});

/** The end of a command's output, for the reports. */
export function recordedOutput({ stdout, stderr }: CommandOutput): string {
  const parts = [stdout, stderr].map((text) => text.slice(-RECORDED_CHARS_MAX).trimEnd());
  return parts.filter(Boolean).join('\n').slice(-RECORDED_CHARS_MAX);
}

/** Appends the last line of output, which usually has the cause. */
export function withLastLine(detail: string, output: string): string {
  // An indented line continues an error, as in psql, and a carriage return ends a progress bar, as in curl.
  const lines = output.split(/[\r\n]/);
  const last = lines.findLast((one) => /^\S/.test(one)) ?? lines.at(-1) ?? '';
  const line = last.trim().slice(0, QUOTED_CHARS_MAX);
  return line === '' ? detail : `${detail}: ${line}`;
}

export const describeOutcome = (result: CommandOutcome) =>
  withLastLine(result.detail, recordedOutput(result));
