import { Notifier } from '../../../src/features/alerts/core/notifier.ts';
import { observeAsLeader } from '../../../src/features/alerts/core/observation.ts';
import type { Message } from '../../../src/features/alerts/wire/message.ts';
import { findProblems } from '../../../src/features/problems.ts';
import type { Facts } from '../../../src/health/problems/index.ts';
import type { AlertSettings } from '../../../src/model/alerts/settings.ts';
import { type AlertRow, applyRecord, configure } from '../../../src/model/alerts/state.ts';
import { NOW_MS } from '../../health/problems/facts.ts';
import { ALERT_SETTINGS } from './samples.ts';

const CHECK_MS = 15_000;

/** Runs the problem rules and a notifier on virtual time, which starts at `NOW_MS`. Every delivery succeeds. */
export class Leader {
  nowMs = NOW_MS;
  readonly messages: Message[] = [];
  #row: AlertRow;
  #notifier = new Notifier(0);

  constructor(settings: Partial<AlertSettings> = {}) {
    this.#row = configure(undefined, { settings: { ...ALERT_SETTINGS, ...settings }, era: 0 }, 1);
  }

  get events(): string[] {
    return this.messages.flatMap(({ firing, resolved }) => [
      ...firing.map(({ code, object }) => `+${code} ${object.name}`),
      ...resolved.map(({ code, object }) => `-${code} ${object.name}`),
    ]);
  }

  /** A manager that knows only the store takes over. */
  elect(): this {
    this.#notifier = new Notifier(0);
    return this;
  }

  run(minutes: number, facts: Facts): this {
    for (const endMs = this.nowMs + minutes * 60_000; this.nowMs < endMs; this.nowMs += CHECK_MS)
      this.#check({ ...facts, atMs: this.nowMs });
    return this;
  }

  #check(facts: Facts): void {
    const { problems } = findProblems(facts);
    const seen = observeAsLeader(facts, problems, this.#row.settings.severity, []);
    const { message } = this.#notifier.observe(this.#row, seen, this.nowMs);
    if (message === undefined) return;
    this.messages.push(message);
    this.#notifier.finishMessage(this.#row, message, { error: '' }, this.nowMs);
    const record = this.#notifier.nextRecord(this.#row);
    if (record === undefined) return;
    this.#row = applyRecord(this.#row, record);
    this.#notifier.finishRecord(record);
  }
}
