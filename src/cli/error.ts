import { AgentError } from '../base/error.ts';

const MISSING_NAMED_MAX = 10;

export type SshFailure =
  'no-ssh' | 'unreachable' | 'unknown-key' | 'changed-key' | 'refused' | 'lost';

export type CliErrorDetail =
  | { readonly code: 'CLI_USAGE' }
  /** No agent answers on the socket. */
  | { readonly code: 'CLI_UNREACHABLE'; readonly socket: string }
  /** ssh could not log in, or lost its connection. */
  | { readonly code: 'CLI_SSH'; readonly failure: SshFailure }
  /** The agent rejected the request; `refusal` is its error code, if any. */
  | { readonly code: 'CLI_REFUSED'; readonly status: number; readonly refusal: string | undefined }
  /** The agent's release is too old for this command. */
  | { readonly code: 'CLI_OUTDATED' }
  /** `shoal run` failed before the command could start. */
  | { readonly code: 'CLI_RUN_FAILED' }
  /** The service exists, but the task that the command needs does not run. */
  | { readonly code: 'CLI_NO_TASK' }
  /** `shoal bench` cannot measure, or ended early. */
  | { readonly code: 'CLI_BENCH_FAILED' }
  /** A change has begun, and was not complete when the command stopped waiting. */
  | { readonly code: 'CLI_UNFINISHED' }
  /** The command has printed or done what it could, and the message names what is missing. */
  | { readonly code: 'CLI_PARTIAL' }
  /** An external program failed or is not installed. */
  | { readonly code: 'CLI_TOOL_FAILED'; readonly tool: string }
  /** The lab is not in the state that the command requires. */
  | { readonly code: 'LAB_STATE' }
  /** Invalid compose file or service flag; `where` is the path of the key, or the flag. */
  | { readonly code: 'CLI_SPEC'; readonly where?: string }
  /** An agent of the lab did not start; see its log. */
  | { readonly code: 'LAB_AGENT_FAILED'; readonly node: string }
  /** Stopped by a signal; `exitCode` is 128 plus its number. */
  | { readonly code: 'CLI_INTERRUPTED'; readonly exitCode: number };

/** An expected failure of a `shoal` command, printed as one line without a stack trace. */
export class CliError extends AgentError<CliErrorDetail> {}

export function usage(message: string): CliError {
  return new CliError({ code: 'CLI_USAGE' }, message);
}

/** A refusal that the command itself has found. @param status The HTTP status that the agent would give it. */
export function refusedWith(status: number, message: string): CliError {
  return new CliError({ code: 'CLI_REFUSED', status, refusal: undefined }, message);
}

export const toolFailed = (tool: string, message: string) =>
  new CliError({ code: 'CLI_TOOL_FAILED', tool }, message);

export const runFailed = (message: string, options?: ErrorOptions) =>
  new CliError({ code: 'CLI_RUN_FAILED' }, message, options);

export const unfinished = (message: string) => new CliError({ code: 'CLI_UNFINISHED' }, message);

/** Ends a command whose result is partial. @param missing What the result lacks, each with its cause. */
export function partial(missing: readonly string[]): CliError {
  const named = missing.slice(0, MISSING_NAMED_MAX);
  const more = missing.length > named.length ? [`and ${missing.length - named.length} more`] : [];
  const message = `the result is incomplete: ${[...named, ...more].join('; ')}`;
  return new CliError({ code: 'CLI_PARTIAL' }, message);
}

/** Call this after printing the result: only a complete one may exit with 0. */
export function assertComplete(missing: readonly string[]): void {
  if (missing.length > 0) throw partial(missing);
}

/** An error in a compose file or a flag. @param where Path or flag, such as `services.web.ports[0]`. */
export function specError(where: string, message: string): CliError {
  return new CliError({ code: 'CLI_SPEC', where }, where === '' ? message : `${where}: ${message}`);
}

/** A handler for `catch`, which turns an expected error into `undefined` and rethrows a bug. */
export function ignoreCliError(error: unknown): undefined {
  if (!(error instanceof CliError)) throw error;
}

/** Attributes a refusal of `work` to a key of a compose file. */
export async function about<Result>(where: string, work: Promise<Result>): Promise<Result> {
  try {
    return await work;
  } catch (error) {
    if (!(error instanceof AgentError) || /^CLI_(?:UNREACHABLE|SSH)$/.test(error.code)) throw error;
    throw specError(where, error.message);
  }
}

/** Adds a remedy to an error of the operating system that the command itself met. */
export function explainSystemError({ code, message }: NodeJS.ErrnoException): string {
  if (code === 'ENOSPC' || code === 'EDQUOT') return `${message}: free some space on that disk`;
  const needsRoot = (code === 'EACCES' || code === 'EPERM') && process.getuid?.() !== 0;
  return needsRoot ? `${message}: check the permissions, or use sudo` : message;
}

export const EXIT_OK = 0;
export const EXIT_FAILURE = 1;
export const EXIT_USAGE = 2;
/** A bug: `EX_SOFTWARE` of sysexits(3). */
export const EXIT_BUG = 70;
/** `shoal run` failed before the command started, as with `docker run`. */
export const EXIT_RUN_FAILED = 125;

export function exitCodeOf(error: AgentError<{ readonly code: string }>): number {
  // The service unit does not restart the agent after this exit code.
  if (error.code === 'CONFIG_INVALID' || error.code === 'PREFLIGHT_CLONED') return EXIT_USAGE;
  if (!(error instanceof CliError)) return EXIT_FAILURE;
  if (error.detail.code === 'CLI_INTERRUPTED') return error.detail.exitCode;
  if (error.code === 'CLI_USAGE') return EXIT_USAGE;
  return error.code === 'CLI_RUN_FAILED' ? EXIT_RUN_FAILED : EXIT_FAILURE;
}
