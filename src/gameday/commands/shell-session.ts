import { randomBytes } from 'node:crypto';
import { StringDecoder } from 'node:string_decoder';
import { quoteWord } from '../../base/shell-words.ts';
import {
  type CommandOutcome,
  exited,
  OUTPUT_CHARS_MAX,
  timedOut,
  withoutResult,
} from '../core/command-outcome.ts';

const START_TIMEOUT_MS = 10_000;
/** A command that survives SIGTERM for this long is killed with its shell. */
const TERM_GRACE_MS = 1_000;
/** Longer than a marker with its exit code. */
const MARKER_CHARS_MAX = 64;

export interface ShellListener {
  onOutput(stream: 'stdout' | 'stderr', bytes: Buffer): void;
  onEnd(): void;
}

/** The standard input of a POSIX shell that leads its own process group. */
export interface ShellInput {
  write(text: string): void;
  close(): void;
}

/**
 * A long-lived shell that runs one command at a time, because an exec through a container engine costs far more CPU
 * time than a fork. Random markers in the output delimit each command and carry its exit code.
 *
 * Commands run in the background, so the shell keeps reading its input: a timeout sends it a `kill`, and at the end of
 * input, also if this process dies, it kills its process group. The shells trap SIGTERM and so stay to reap the command.
 * Otherwise each timeout would leave a zombie with the task's first process.
 */
export class ShellSession {
  #input: ShellInput | undefined;
  #isOpen = true;
  #streams = { stdout: new MarkedOutput(''), stderr: new MarkedOutput('') };
  #onChange = () => {};

  async connect(
    open: (listener: ShellListener) => ShellInput | Promise<ShellInput>,
  ): Promise<void> {
    this.#input = await open({
      onOutput: (stream, bytes) => {
        this.#streams[stream].append(bytes);
        this.#onChange();
      },
      onEnd: () => this.close(),
    });
    this.#input.write(`trap : TERM; trap 'kill -9 -$$' EXIT\n`);
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Runs a script as `sh -ec` would. The timeout counts from its start; an abort ends it as a timeout does. */
  async run(script: string, timeoutMs: number, signal: AbortSignal): Promise<CommandOutcome> {
    const marker = randomBytes(12).toString('hex');
    if (this.#isOpen)
      this.#streams = { stdout: new MarkedOutput(marker), stderr: new MarkedOutput(marker) };
    const { stdout, stderr } = this.#streams;
    const output = () => ({ stdout: stdout.text(), stderr: stderr.text() });
    const hasExited = () => stdout.exitCode !== undefined && stderr.exitCode !== undefined;
    const command = `(trap 'exit 143' TERM; printf ${marker}+; set -e; eval ${quoteWord(script)})`;
    const end = `printf ${marker}=%d. $?; printf ${marker}=0. >&2`;
    if (this.#isOpen) this.#input?.write(`wait; (trap : TERM; ${command}; ${end}) </dev/null &\n`);

    if (!(await this.#until(() => stdout.hasStarted, START_TIMEOUT_MS, signal))) {
      const result = this.#isOpen
        ? withoutResult('unknown', 'the shell did not respond: the task may be paused')
        : withoutResult(
            'not-started',
            "no shell could be started (without sh, give 'run' as a list)",
          );
      this.close();
      return { ...result, ...output() };
    }
    if (await this.#until(hasExited, timeoutMs, signal))
      return exited(Number(stdout.exitCode), output());
    if (!this.#isOpen)
      return { ...withoutResult('unknown', 'the task or the connection to it ended'), ...output() };
    const result = timedOut(timeoutMs, output());
    this.#input?.write('kill -TERM -$$\n');
    if (!(await this.#until(hasExited, TERM_GRACE_MS))) this.close();
    return result;
  }

  close(): void {
    this.#isOpen = false;
    this.#input?.close();
    this.#input = undefined;
    this.#onChange();
  }

  #until(holds: () => boolean, timeoutMs: number, signal?: AbortSignal): Promise<boolean> {
    return new Promise((resolve) => {
      const end = () => {
        clearTimeout(timer);
        signal?.removeEventListener('abort', end);
        resolve(holds());
      };
      const timer = setTimeout(end, timeoutMs);
      signal?.addEventListener('abort', end);
      this.#onChange = () => {
        if (holds() || !this.#isOpen || signal?.aborted) end();
      };
      this.#onChange();
    });
  }
}

/** One output stream of one command: `MARKER+` precedes its text, and `MARKER=CODE.` follows it. */
export class MarkedOutput {
  hasStarted = false;
  exitCode: number | undefined;
  readonly #marker: string;
  readonly #decoder = new StringDecoder();
  #text = '';
  /** Held back, because it may be the beginning of a marker. */
  #tail = '';

  constructor(marker: string) {
    this.#marker = marker;
  }

  append(bytes: Buffer): void {
    if (this.exitCode !== undefined) return;
    let text = this.#tail + this.#decoder.write(bytes);
    const start = this.#marker ? text.indexOf(`${this.#marker}+`) : -1;
    if (start >= 0 && !this.hasStarted) {
      this.hasStarted = true;
      this.#text = '';
      text = text.slice(start + this.#marker.length + 1);
    }
    const end = this.#marker ? text.indexOf(`${this.#marker}=`) : -1;
    const code = end >= 0 && /^=(\d{1,3})\./.exec(text.slice(end + this.#marker.length));
    if (code) {
      this.exitCode = Number(code[1]);
      text = text.slice(0, end);
    }
    this.#tail = text.slice(-MARKER_CHARS_MAX);
    this.#text += text.slice(0, -MARKER_CHARS_MAX);
    // Trimming copies the string, so it is amortized over many chunks.
    if (this.#text.length > 2 * OUTPUT_CHARS_MAX) this.#text = this.#text.slice(-OUTPUT_CHARS_MAX);
  }

  text(): string {
    return (this.#text + this.#tail).slice(-OUTPUT_CHARS_MAX);
  }
}
