import { StringDecoder } from 'node:string_decoder';

/** Per stream. Longer output keeps its end, where errors usually are. */
const OUTPUT_CHARS_MAX = 16 << 20;

/** The exit code of a process that SIGKILL has ended, as in shells. */
export const EXIT_KILLED = 137;

export interface CommandOptions {
  /** Additional environment variables. */
  readonly env?: Readonly<Record<string, string>> | undefined;
  readonly input?: string | undefined;
  /** Kills the command after this time. Default: no limit. */
  readonly timeoutMs?: number | undefined;
  /** Kills the command, and rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

export interface CommandResult {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
  readonly timedOut: boolean;
}

/** Collects one output stream of a command as UTF-8, in bounded memory. */
export class OutputBuffer {
  readonly #decoder = new StringDecoder();
  #text = '';

  readonly append = (bytes: Buffer): void => {
    this.#text += this.#decoder.write(bytes);
    // Trimming copies the string, so it is amortized over many chunks.
    if (this.#text.length > 2 * OUTPUT_CHARS_MAX) this.#text = this.#text.slice(-OUTPUT_CHARS_MAX);
  };

  end(): string {
    return (this.#text + this.#decoder.end()).slice(-OUTPUT_CHARS_MAX);
  }
}

/** Calls `kill` at the timeout or on abort, until `clear` is called. */
export function watchLimits({ timeoutMs, signal }: CommandOptions, kill: () => void) {
  let timedOut = false;
  const expire = () => {
    timedOut = true;
    kill();
  };
  const timer = timeoutMs === undefined ? undefined : setTimeout(expire, timeoutMs);
  if (signal?.aborted) kill();
  signal?.addEventListener('abort', kill);
  return {
    hasTimedOut: () => timedOut,
    clear() {
      clearTimeout(timer);
      signal?.removeEventListener('abort', kill);
    },
  };
}
