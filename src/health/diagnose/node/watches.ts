import { invalidRequest } from '../../../model/swarm-error.ts';

const WATCHES_MAX = 16;
/** Ends the watch of a command that was killed. Longer than the timeouts of the steps in between. */
const WATCH_MS_MAX = 90_000;

type Read = () => unknown;

interface Closable {
  close(): void | Promise<void>;
}

/** Gives a socket or the like to the watch, which closes it. */
export type Keep = <Kept extends Closable>(socket: Kept) => Kept;

/** Sockets that collect packets between two steps of a command, by the id of its run. */
export class Watches {
  readonly #open = new Map<number, { read(): unknown; close(): Promise<unknown> }>();

  /** @param open Opens the sockets, and returns the function that reads them. */
  async start(run: number, open: (keep: Keep) => Read | Promise<Read>): Promise<void> {
    void this.#open.get(run)?.close();
    if (this.#open.size >= WATCHES_MAX)
      throw invalidRequest(`${WATCHES_MAX} diagnoses are already running: wait for one to finish`);
    const sockets: Closable[] = [];
    const close = () => {
      clearTimeout(timer);
      this.#open.delete(run);
      return Promise.all(sockets.splice(0).map((socket) => socket.close()));
    };
    const timer = setTimeout(close, WATCH_MS_MAX).unref();
    try {
      const read = await open((socket) => {
        sockets.push(socket);
        return socket;
      });
      this.#open.set(run, { read, close });
    } catch (error) {
      await close();
      throw error;
    }
  }

  async finish(run: number): Promise<unknown> {
    const watch = this.#open.get(run);
    if (watch === undefined) throw invalidRequest('the diagnosis has expired: run it again');
    try {
      return await watch.read();
    } finally {
      await watch.close();
    }
  }
}
