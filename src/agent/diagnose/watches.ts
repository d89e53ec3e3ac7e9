import type { RawSocket } from '../../dataplane/io/index.js';
import { invalid } from './endpoints.js';

const WATCHES_MAX = 16;
/** Ends the watch of a command that was killed. Longer than the timeouts of the steps in between. */
const WATCH_MS_MAX = 90_000;

/** Gives a socket to the watch, which closes it. */
export type Keep = (socket: RawSocket) => RawSocket;

/** Sockets that collect packets between two steps of a command, by the id of its run. */
export class Watches {
  readonly #open = new Map<number, { read(): unknown; close(): void }>();

  /** @param open Opens the sockets, and returns the function that reads them. */
  start(run: number, open: (keep: Keep) => () => unknown): void {
    this.#open.get(run)?.close();
    if (this.#open.size >= WATCHES_MAX) throw invalid(`${WATCHES_MAX} diagnoses are running`);
    const sockets: RawSocket[] = [];
    const close = () => {
      clearTimeout(timer);
      this.#open.delete(run);
      for (const socket of sockets) socket.close();
    };
    const timer = setTimeout(close, WATCH_MS_MAX).unref();
    try {
      const read = open((socket) => {
        sockets.push(socket);
        return socket;
      });
      this.#open.set(run, { read, close });
    } catch (error) {
      close();
      throw error;
    }
  }

  finish(run: number): unknown {
    const watch = this.#open.get(run);
    if (watch === undefined) throw invalid('the diagnosis has expired: run it again');
    try {
      return watch.read();
    } finally {
      watch.close();
    }
  }
}
