// The time budget of a run. Optional work starts only if it is expected to finish, and is cancelled at the deadline.

const MINUTES_MAX = 7 * 24 * 60;
/** The exit code of a resumable run that had no failure, but left work for the next one. */
export const EXIT_INCOMPLETE = 3;

export class Deadline {
  #endSeconds;
  #controller = new AbortController();
  /** @type {NodeJS.Timeout | undefined} */
  #timer;

  /** @param {number} seconds Counted from the start of this process, so they include the build. */
  constructor(seconds) {
    this.#endSeconds = seconds;
    this.#arm();
  }

  /** Aborts at the deadline. */
  get signal() {
    return this.#controller.signal;
  }

  /** @param {number} seconds The expected duration of work that would start now. */
  hasRoomFor(seconds) {
    return !this.signal.aborted && process.uptime() + seconds < this.#endSeconds;
  }

  /** Makes the deadline earlier, to leave room for mandatory work after it. @param {number} seconds */
  reserve(seconds) {
    this.#endSeconds -= seconds;
    this.#arm();
  }

  #arm() {
    clearTimeout(this.#timer);
    const remainingMs = Math.max(0, this.#endSeconds - process.uptime()) * 1000;
    this.#timer = setTimeout(() => this.#controller.abort(), remainingMs).unref();
  }
}

/** @param {string | undefined} minutes The value of `--minutes`. */
export function parseDeadline(minutes) {
  if (minutes === undefined) return undefined;
  if (!/^\d+(\.\d+)?$/.test(minutes) || Number(minutes) > MINUTES_MAX)
    throw new Error(`--minutes takes a number from 0 to ${MINUTES_MAX}, not '${minutes}'`);
  return new Deadline(Number(minutes) * 60);
}
