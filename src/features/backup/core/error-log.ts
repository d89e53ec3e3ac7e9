const TAIL_CHARS = 8_192;
/** Fits an error that quotes the longest path twice, with escapes. */
const LINE_BYTES_MAX = 65_536;

/** Splits a program's standard error into lines, redacts them, and keeps the end of it. */
export class ErrorLog {
  readonly #onLine: (line: string) => void;
  readonly #secrets: readonly string[];
  #partial = Buffer.alloc(0);
  #tail = '';

  constructor(onLine: (line: string) => void, secrets: readonly string[] = []) {
    this.#onLine = onLine;
    this.#secrets = secrets;
  }

  write(chunk: Buffer): void {
    let rest = Buffer.concat([this.#partial, chunk]);
    for (let end = rest.indexOf('\n'); end >= 0; end = rest.indexOf('\n')) {
      let line = rest.toString('utf8', 0, Math.min(end, LINE_BYTES_MAX));
      for (const secret of this.#secrets) line = line.replaceAll(secret, '[redacted]');
      rest = rest.subarray(end + 1);
      this.#tail = `${this.#tail}${line}\n`.slice(-TAIL_CHARS);
      this.#onLine(line);
    }
    this.#partial = rest.subarray(0, LINE_BYTES_MAX);
  }

  /** Returns the last lines. */
  end(): string {
    if (this.#partial.length > 0) this.write(Buffer.from('\n'));
    return this.#tail;
  }
}
