import type { ServerResponse } from 'node:http';

/** Unsent data after which a slow client is disconnected. */
export const EVENT_BACKLOG_CHARS_MAX = 1024 * 1024;

/**
 * Writes the lines of an event stream. Each write that Node queues costs several times its length in memory, so the
 * lines for a client that is not reading wait here, where all streams share the strings, and leave in one write.
 */
export class EventWriter {
  readonly #response: ServerResponse;
  #lines: string[] = [];
  #chars = 0;

  constructor(response: ServerResponse) {
    this.#response = response.on('drain', () => this.#flush());
  }

  write(line: string): void {
    const response = this.#response;
    if (response.writableEnded || response.destroyed) return;
    this.#lines.push(line);
    this.#chars += line.length;
    if (!response.writableNeedDrain) this.#flush();
    else if (this.#chars > EVENT_BACKLOG_CHARS_MAX) response.destroy();
  }

  end(): void {
    this.#flush();
    this.#response.end();
  }

  #flush(): void {
    const text = this.#lines.join('');
    this.#lines = [];
    this.#chars = 0;
    if (text !== '' && !this.#response.destroyed) this.#response.write(text);
  }
}
