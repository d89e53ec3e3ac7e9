import { Duplex } from 'node:stream';

type Done = (error?: Error | null) => void;

/** A socket for Node's HTTP client whose connection is still being made. Its timeout does not count that time, in which ssh may ask for a password. */
export class PendingSocket extends Duplex {
  readonly #opened: Promise<Duplex>;
  #inner: Duplex | undefined;
  #timeoutMs = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(opening: Promise<Duplex>) {
    super({ allowHalfOpen: true });
    this.#opened = new Promise((resolve) =>
      opening.then(
        (inner) => resolve(this.#attach(inner)),
        (error) => this.destroy(error),
      ),
    );
  }

  #attach(inner: Duplex): Duplex {
    inner.on('error', (error) => this.destroy(error));
    if (this.destroyed) return inner.destroy();
    this.#inner = inner;
    inner.on('data', (chunk) => {
      this.#timer?.refresh();
      if (!this.push(chunk)) inner.pause();
    });
    inner.on('end', () => this.push(null));
    inner.on('close', () => {
      // What has arrived is still read.
      if (inner.readableEnded && !this.readableEnded) this.once('end', () => this.destroy());
      else this.destroy();
    });
    this.setTimeout(this.#timeoutMs);
    return inner;
  }

  setTimeout(ms: number, onTimeout?: () => void): this {
    clearTimeout(this.#timer);
    this.#timeoutMs = ms;
    this.#timer = ms > 0 && this.#inner ? setTimeout(() => this.emit('timeout'), ms) : undefined;
    return onTimeout ? this.once('timeout', onTimeout) : this;
  }

  override _read(): void {
    this.#inner?.resume();
  }

  /** A failed write is not reported here: the connection closes, and its answer may say why. */
  override _write(chunk: Buffer, _encoding: string, done: Done): void {
    void this.#opened.then((inner) => {
      if (!inner.writable) return done();
      inner.write(chunk, () => {
        this.#timer?.refresh();
        done();
      });
    });
  }

  override _final(done: Done): void {
    void this.#opened.then((inner) => inner.end(() => done()));
  }

  override _destroy(error: Error | null, done: Done): void {
    this.setTimeout(0);
    this.#inner?.destroy();
    done(error);
  }
}
