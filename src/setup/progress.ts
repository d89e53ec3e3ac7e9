import { printable } from '../base/printable.ts';
import { paint } from '../cli/terminal/lines.ts';
import { sizeOf } from '../cli/terminal/streams.ts';

const PIPE_INTERVAL_MS = 10_000;
const TERMINAL_INTERVAL_MS = 100;

/** Writes a line for each event. On a terminal, a last line that is overwritten says what goes on. */
export class SetupProgress {
  readonly #stream: NodeJS.WriteStream;
  readonly #isLive: boolean;
  #hasStatus = false;
  #writtenAtMs: number;

  constructor(stream: NodeJS.WriteStream = process.stderr, env = process.env) {
    this.#stream = stream;
    this.#isLive = stream.isTTY === true && env['TERM'] !== 'dumb';
    this.#writtenAtMs = this.#isLive ? -Infinity : performance.now();
  }

  event(text: string): void {
    this.clear();
    this.#write(`${printable(text)}\n`);
  }

  /** Shows a status line. Updates are throttled, more strongly when the output is not a TTY. */
  status(text: string): void {
    const intervalMs = this.#isLive ? TERMINAL_INTERVAL_MS : PIPE_INTERVAL_MS;
    if (performance.now() - this.#writtenAtMs < intervalMs) return;
    if (!this.#isLive) {
      this.event(text);
      return;
    }
    // The cursor returns to the start, so a question of ssh overwrites the line.
    this.#write(`\x1b[K${paint([text], { ...sizeOf(this.#stream), hasColour: false })}\r`);
    this.#hasStatus = true;
  }

  clear(): void {
    if (this.#hasStatus) this.#stream.write('\x1b[K');
    this.#hasStatus = false;
  }

  #write(text: string): void {
    this.#stream.write(text);
    this.#writtenAtMs = performance.now();
  }
}
