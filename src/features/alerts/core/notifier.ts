/**
 * Decides what one manager sends to one receiver, and when (ADR 86).
 *
 * A message is the difference between the lasting problems and the open alerts, so there is no queue. It is sent first
 * and recorded afterwards, because the worst problems stop the store's writes. Until the store has a record, it is
 * overlaid on the row. All times are monotonic.
 */
import { backoffMs } from '../../../base/backoff.ts';
import { CHANNELS, type Channel } from '../../../model/alerts/settings.ts';
import type { AlertRecord, AlertRow, OpenAlert } from '../../../model/alerts/state.ts';
import type { Message } from '../wire/message.ts';
import type { Observation } from './observation.ts';
import { deriveTiming } from './timing.ts';
import { type OpenAlerts, Tracker } from './tracker.ts';

const BURST_MESSAGES = 6;
/** A channel becomes a problem after this many consecutive failures. */
const FAILURES_MIN = 3;
const RETRY_AFTER_MS_MAX = 3_600_000;
/** Limits the recorded alerts, so that their Raft log entry stays small. */
const RECORDED_ALERTS_MAX = 100;

export interface Delivery {
  /** Empty on success. It never contains a part of the URL or of the response. */
  readonly error: string;
  readonly retryAfterMs?: number;
}

interface ChannelState {
  isBusy: boolean;
  nextAtMs: number;
  failures: number;
  /** Undefined until this manager has its own evidence. */
  error?: string | undefined;
}

const timingOf = ({ settings }: AlertRow) => deriveTiming(settings.afterMs);

export class Notifier {
  readonly #era: number;
  readonly #tracker = new Tracker();
  /** Delivered, but not in the store yet. `undefined` closes the alert. */
  readonly #unrecorded = new Map<string, OpenAlert | undefined>();
  readonly #channels: Record<Channel, ChannelState> = {
    webhook: { isBusy: false, nextAtMs: 0, failures: 0 },
    heartbeat: { isBusy: false, nextAtMs: 0, failures: 0 },
  };
  #role: 'standby' | 'leader' | 'no_quorum' = 'standby';
  #isRestoreSent = false;
  /** When the rate limit's token bucket is full again. */
  #refilledAtMs = 0;

  constructor(era: number) {
    this.#era = era;
  }

  /** Returns the requests to start now. The caller reports the outcome of each. */
  observe(row: AlertRow, seen: Observation, nowMs: number) {
    const timing = timingOf(row);
    const { webhook } = this.#channels;
    if (this.#role === 'standby')
      webhook.nextAtMs = Math.max(webhook.nextAtMs, nowMs + timing.spacingMs);
    // A leader that is cut off must leave its backlog to its successor.
    if (this.#role === 'leader' && !seen.hasQuorum) this.standBy(row);
    this.#role = seen.hasQuorum ? 'leader' : 'no_quorum';
    this.#tracker.observe(seen, this.#listOpen(row), timing, nowMs);
    return {
      message: this.#takeMessage(row, nowMs),
      isHeartbeatDue: this.#takeHeartbeat(row, nowMs),
    };
  }

  /** Another manager is responsible. A request in flight still completes, and is recorded. */
  standBy(row: AlertRow): void {
    this.#role = 'standby';
    this.#tracker.standBy(this.#listOpen(row));
    for (const channel of Object.values(this.#channels)) channel.error = undefined;
  }

  finishMessage(row: AlertRow, message: Message, delivery: Delivery, nowMs: number): void {
    const timing = timingOf(row);
    const webhook = this.#finish('webhook', delivery);
    if (delivery.error) {
      const pauseMs = backoffMs(timing.checkMs, webhook.failures - 1, timing.refillMs);
      const askedMs = Math.min(delivery.retryAfterMs ?? 0, RETRY_AFTER_MS_MAX);
      webhook.nextAtMs = nowMs + Math.max(pauseMs, askedMs);
      return;
    }
    this.#refilledAtMs = Math.max(this.#refilledAtMs, nowMs) + timing.refillMs;
    const tokenAtMs = this.#refilledAtMs - (BURST_MESSAGES - 1) * timing.refillMs;
    webhook.nextAtMs = Math.max(nowMs + timing.spacingMs, tokenAtMs);
    this.#isRestoreSent ||= message.notice === 'restored';
    for (const { remedy: _, evidence: __, ...alert } of message.firing)
      this.#unrecorded.set(alert.key, alert);
    const stored = new Set(row.open.map(({ key }) => key));
    for (const { key } of message.resolved) {
      this.#tracker.resolve(key, timing);
      if (stored.has(key) || this.#unrecorded.has(key)) this.#unrecorded.set(key, undefined);
    }
  }

  skipHeartbeat(): void {
    this.#channels.heartbeat.isBusy = false;
    this.#channels.heartbeat.nextAtMs = 0;
  }

  finishHeartbeat(delivery: Delivery): void {
    this.#finish('heartbeat', delivery);
  }

  /** Returns what the store lacks. The caller proposes it, and calls `finishRecord` once it is applied locally. */
  nextRecord(row: AlertRow): AlertRecord | undefined {
    const errors = CHANNELS.flatMap((channel) => {
      const { error = row.errors[channel] } = this.#channels[channel];
      return this.#role === 'leader' && error !== row.errors[channel] ? [[channel, error]] : [];
    });
    const isNewEra = this.#isRestoreSent && row.era !== this.#era;
    if (this.#unrecorded.size === 0 && errors.length === 0 && !isNewEra) return undefined;
    const changes = [...this.#unrecorded].slice(0, RECORDED_ALERTS_MAX);
    return {
      generation: row.generation,
      opened: changes.flatMap(([, alert]) => alert ?? []),
      closed: changes.flatMap(([key, alert]) => (alert ? [] : key)),
      errors: Object.fromEntries(errors),
      ...(isNewEra && { era: this.#era }),
    };
  }

  /** Keeps the entries that a later message has changed in the meantime. */
  finishRecord({ opened, closed }: AlertRecord): void {
    for (const alert of opened)
      if (this.#unrecorded.get(alert.key) === alert) this.#unrecorded.delete(alert.key);
    for (const key of closed) if (!this.#unrecorded.get(key)) this.#unrecorded.delete(key);
  }

  #listOpen(row: AlertRow): OpenAlerts {
    const open = new Map(row.open.map((alert) => [alert.key, alert]));
    for (const [key, alert] of this.#unrecorded)
      if (alert) open.set(key, alert);
      else open.delete(key);
    return open;
  }

  #takeMessage(row: AlertRow, nowMs: number): Message | undefined {
    if (!this.#isReady(row, 'webhook', nowMs)) return undefined;
    const changes = this.#tracker.listChanges(this.#listOpen(row), timingOf(row), this.#era);
    const notice = this.#findNotice(row);
    if (changes.firing.length + changes.resolved.length === 0 && !notice) return undefined;
    this.#channels.webhook.isBusy = true;
    return { ...changes, notice };
  }

  /** `resumed` also probes a failing webhook when there is nothing else to send. */
  #findNotice(row: AlertRow): Message['notice'] {
    if (this.#role !== 'leader') return undefined;
    if (row.era !== this.#era && !this.#isRestoreSent) return 'restored';
    return this.#isWebhookFailing(row) ? 'resumed' : undefined;
  }

  /** The heartbeat stops while the webhook fails: its monitor is then the only way to reach a person. */
  #takeHeartbeat(row: AlertRow, nowMs: number): boolean {
    if (this.#role !== 'leader' || this.#isWebhookFailing(row)) return false;
    if (!this.#isReady(row, 'heartbeat', nowMs)) return false;
    const { heartbeatMs, checkMs } = timingOf(row);
    this.#channels.heartbeat.isBusy = true;
    // Rounds to the nearest check.
    this.#channels.heartbeat.nextAtMs = nowMs + heartbeatMs - checkMs / 2;
    return true;
  }

  #isWebhookFailing({ errors }: AlertRow): boolean {
    return (this.#channels.webhook.error ?? errors.webhook) !== '';
  }

  #isReady({ settings }: AlertRow, channel: Channel, nowMs: number): boolean {
    const { isBusy, nextAtMs } = this.#channels[channel];
    return settings[channel] !== undefined && !isBusy && nowMs >= nextAtMs;
  }

  #finish(channel: Channel, { error }: Delivery): ChannelState {
    const state = this.#channels[channel];
    state.isBusy = false;
    state.failures = error ? state.failures + 1 : 0;
    if (!error || state.failures >= FAILURES_MIN) state.error = error;
    return state;
  }
}
