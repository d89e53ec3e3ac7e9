import { type Poll, pollReadable } from '../../../../base/io/ffi.ts';
import { MAPS } from '../../../kernel/wire/layout.ts';
import { EventRing } from './event-ring.ts';

/** A wake-up with cold caches costs as much as the events of 70 connections, so ordinary events wait this long. */
const EVENT_INTERVAL_MS = 100;
/** The least time between two wake-ups by the doorbell. */
const DOORBELL_PAUSE_MS = 10;

/**
 * Decides when the flow events are read: by a timer while there is traffic, and immediately when the eBPF programs ring
 * the doorbell. They do so when a backend fails, and before the event ring can fill up. No timer runs on an idle node.
 */
export class EventWakeups {
  readonly #deliver: () => boolean;
  readonly #doorbell: EventRing;
  readonly #eventPoll: Poll;
  readonly #doorbellPoll: Poll;
  #interval: NodeJS.Timeout | undefined;
  #pause: NodeJS.Timeout | undefined;

  /** @param deliver Reads the pending events, and returns whether the timer is still needed. */
  constructor(
    { events, doorbell }: Readonly<Record<'events' | 'doorbell', { readonly fd: number }>>,
    deliver: () => boolean,
  ) {
    this.#deliver = deliver;
    this.#doorbell = new EventRing(doorbell.fd, MAPS.doorbell.entriesMax);
    this.#eventPoll = pollReadable(events.fd, this.startTimer);
    this.#doorbellPoll = pollReadable(doorbell.fd, this.#onDoorbell);
  }

  readonly startTimer = (): void => {
    if (this.#interval !== undefined) return;
    this.#eventPoll.stop();
    this.#interval = setInterval(() => {
      if (this.#deliver()) return;
      clearInterval(this.#interval);
      this.#interval = undefined;
      this.#eventPoll.resume();
    }, EVENT_INTERVAL_MS);
  };

  close(): void {
    clearInterval(this.#interval);
    clearTimeout(this.#pause);
    this.#eventPoll.close();
    this.#doorbellPoll.close();
    this.#doorbell.close();
  }

  readonly #onDoorbell = (): void => {
    this.#doorbellPoll.stop();
    this.#pause = setTimeout(() => this.#doorbellPoll.resume(), DOORBELL_PAUSE_MS);
    this.#doorbell.read(() => {});
    this.#interval?.refresh();
    this.#deliver();
  };
}
