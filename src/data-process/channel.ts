import type { Duplex } from 'node:stream';
import { errorMessage } from '../base/error.ts';
import { FRAME_HEADER_BYTES, FrameDecoder } from '../base/frames.ts';
import { decodeError, type ErrorFields, encodeError } from './errors.ts';

/** Holds all rows of the largest swarm. */
const FRAME_BYTES_MAX = 256 << 20;
const UNREAD_BYTES_MAX = 4 << 20;
/** Counted in timer ticks, so that a pause of this process is not blamed on the other. */
const UNANSWERED_SECONDS_MAX = 30;

/** Separates the JSON from a binary argument. JSON never contains this byte. */
const SEPARATOR = 0;

const utf8 = new TextDecoder();

interface Message {
  readonly id: number;
  /** Only calls have a method; answers have none. */
  readonly method?: string;
  readonly args?: unknown[];
  readonly result?: unknown;
  readonly error?: string;
  readonly errorFields?: ErrorFields;
}

type Calls<Self> = { [Name in keyof Self]: (...args: never[]) => unknown };

function decodeMessage(body: Uint8Array): Message {
  const end = body.indexOf(SEPARATOR);
  if (end === -1) return JSON.parse(utf8.decode(body));
  const message: Message = JSON.parse(utf8.decode(body.subarray(0, end)));
  return { ...message, args: [...(message.args ?? []), body.subarray(end + 1)] };
}

/**
 * Calls between two processes, as JSON in frames. Each side starts them in order, and each after the end of the last.
 * The last argument of a notification may be a `Uint8Array`, which follows the JSON unencoded.
 */
export class ProcessChannel<Remote extends Calls<Remote>> {
  /** Resolves when the channel closes, which invalid input and a peer that stops answering also cause. */
  readonly closed: Promise<void>;
  readonly #stream: Duplex;
  readonly #handlers: ReadonlyMap<string, (...args: unknown[]) => unknown>;
  readonly #overlapping: readonly string[];
  readonly #pending = new Map<number, (answer: Omit<Message, 'id'>) => void>();
  #executed: Promise<void> = Promise.resolve();
  #lastId = 0;
  #watchdog: NodeJS.Timeout | undefined;

  /** @param overlapping The calls for whose end later ones do not wait. */
  constructor(stream: Duplex, handlers: object, overlapping: readonly string[] = []) {
    this.#stream = stream;
    this.#overlapping = overlapping;
    this.#handlers = new Map(Object.entries(handlers));
    const decoder = new FrameDecoder(FRAME_BYTES_MAX);
    stream.on('data', (chunk: Buffer) => {
      try {
        for (const body of decoder.push(chunk)) this.#receive(decodeMessage(body));
        if (decoder.broken) this.close();
      } catch {
        this.close();
      }
    });
    stream.on('error', () => this.close());
    this.closed = new Promise((resolve) =>
      stream.once('close', () => {
        for (const settle of this.#pending.values()) settle({ error: 'connection closed' });
        resolve();
      }),
    );
  }

  get isClosed(): boolean {
    return this.#stream.destroyed;
  }

  /** Rejects if the handler throws or the channel closes. */
  call<Name extends keyof Remote & string>(
    method: Name,
    ...args: Parameters<Remote[Name]>
  ): Promise<Awaited<ReturnType<Remote[Name]>>> {
    if (this.isClosed) return Promise.reject(new Error('connection closed'));
    this.#lastId += 1;
    const id = this.#lastId;
    return new Promise((resolve, reject) => {
      this.#pending.set(id, ({ result, error, errorFields }) => {
        this.#pending.delete(id);
        this.#resetWatchdog();
        if (error === undefined) resolve(result as never);
        else reject(decodeError(error, errorFields));
      });
      if (this.#pending.size === 1) this.#resetWatchdog();
      this.#send({ id, method, args });
    });
  }

  /**
   * A call without an answer.
   *
   * @returns False if it was dropped, because the other side has not read for long.
   */
  notify<Name extends keyof Remote & string>(
    method: Name,
    ...args: Parameters<Remote[Name]>
  ): boolean {
    if (this.#stream.writableLength > UNREAD_BYTES_MAX) return false;
    const last: unknown = args.at(-1);
    if (last instanceof Uint8Array) this.#send({ id: 0, method, args: args.slice(0, -1) }, last);
    else this.#send({ id: 0, method, args });
    return true;
  }

  close(): void {
    this.#stream.destroy();
  }

  #resetWatchdog(): void {
    clearInterval(this.#watchdog);
    if (this.#pending.size === 0) return;
    let seconds = 0;
    this.#watchdog = setInterval(() => {
      seconds += 1;
      // An overlapping call may take long. Any answer, also a refusal, shows that the other side works.
      if (seconds === UNANSWERED_SECONDS_MAX / 2)
        this.call('' as never, ...([] as never)).catch(() => {});
      if (seconds >= UNANSWERED_SECONDS_MAX) this.close();
    }, 1000);
  }

  #receive(message: Message): void {
    const { id, method, args = [] } = message;
    if (method === undefined) return void this.#pending.get(id)?.(message);
    this.#executed = this.#executed.then(() => {
      const done = this.#execute(id, method, args);
      return this.#overlapping.includes(method) ? undefined : done;
    });
  }

  async #execute(id: number, method: string, args: unknown[]): Promise<void> {
    try {
      const handler = this.#handlers.get(method);
      if (handler === undefined) throw new Error(`unknown call ${method}`);
      const result = await handler(...args);
      if (id !== 0) this.#send({ id, result });
    } catch (error) {
      if (id !== 0) this.#send({ id, error: errorMessage(error), errorFields: encodeError(error) });
    }
  }

  #send(message: Message, binary?: Uint8Array): void {
    if (!this.#stream.writable) return;
    const json = Buffer.from(JSON.stringify(message));
    const tail = binary ? [Uint8Array.of(SEPARATOR), binary] : [];
    const frame = Buffer.concat([new Uint8Array(FRAME_HEADER_BYTES), json, ...tail]);
    frame.writeUInt32BE(frame.length - FRAME_HEADER_BYTES);
    this.#stream.write(frame);
  }
}
