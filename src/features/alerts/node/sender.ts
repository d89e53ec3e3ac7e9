import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import type { Manager } from '../../../control/index.ts';
import type { FirstSeen } from '../../../health/problems/index.ts';
import type { AlertRow } from '../../../model/alerts/state.ts';
import { readLabel } from '../../../model/labels.ts';
import { findProblems } from '../../problems.ts';
import { findMaintenance } from '../core/drains.ts';
import { Notifier } from '../core/notifier.ts';
import { type Observation, observeAsLeader, observeWithoutQuorum } from '../core/observation.ts';
import { deriveTiming } from '../core/timing.ts';
import { encodeMessage } from '../wire/formats.ts';
import type { Message } from '../wire/message.ts';
import { deliver } from './deliver.ts';
import { findAlerts } from './state.ts';

/** Drives a `Notifier` on one manager until `stop` aborts. Checks, requests and store writes never wait for each other. */
export class Sender {
  readonly #agent: AgentParts;
  readonly #manager: Manager;
  readonly #stop: AbortSignal;
  readonly #generation: number;
  readonly #notifier: Notifier;
  #firstSeen: FirstSeen = new Map();
  #checkedAtMs = -Infinity;
  #isChecking = false;
  #isRecording = false;

  constructor(agent: AgentParts, manager: Manager, generation: number, stop: AbortSignal) {
    this.#agent = agent;
    this.#manager = manager;
    this.#generation = generation;
    this.#stop = stop;
    this.#notifier = new Notifier(manager.group.member.era);
  }

  tick(): void {
    const row = this.#row;
    if (row === undefined) return;
    void this.#record();
    // Rounds to the nearest tick.
    const dueAtMs = this.#checkedAtMs + deriveTiming(row.settings.afterMs).checkMs - 500;
    if (this.#isChecking || performance.now() < dueAtMs) return;
    this.#checkedAtMs = performance.now();
    this.#isChecking = true;
    this.#check(row)
      .catch((err) => this.#agent.log.warn({ err }, 'alert check failed'))
      .finally(() => {
        this.#isChecking = false;
      });
  }

  get #row(): AlertRow | undefined {
    const row = this.#stop.aborted ? undefined : findAlerts(this.#manager);
    return row?.generation === this.#generation ? row : undefined;
  }

  get #isLeader(): boolean {
    return this.#manager.group.replica.status.role === 'leader';
  }

  async #check(before: AlertRow): Promise<void> {
    const seen = await this.#observe(before);
    const row = this.#row;
    if (row === undefined) return;
    if (seen === undefined) {
      this.#firstSeen = new Map();
      this.#notifier.standBy(row);
      return;
    }
    const { webhook, heartbeat } = row.settings;
    const { message, isHeartbeatDue } = this.#notifier.observe(row, seen, performance.now());
    if (webhook && message) void this.#send(webhook, row, message);
    // The heartbeats of a copy would hide an outage of its original.
    if (isHeartbeatDue && readLabel('shoal.rebuilt', this.#manager.cluster().spec.labels))
      this.#notifier.skipHeartbeat();
    else if (heartbeat && isHeartbeatDue)
      void deliver(heartbeat, undefined, this.#stop).then((delivery) =>
        this.#notifier.finishHeartbeat(delivery),
      );
  }

  /** Returns `undefined` if another manager is responsible. */
  async #observe({ settings }: AlertRow): Promise<Observation | undefined> {
    const manager = this.#manager;
    if (!this.#isLeader && !manager.isCutOff) return undefined;
    if (settings.webhook === undefined) {
      const hasQuorum = (await manager.fresh()) === undefined;
      return this.#isLeader ? { hasQuorum, problems: [], isHidden: () => true } : undefined;
    }
    const facts = await this.#agent.gatherFacts();
    if (facts.scope !== 'swarm') return undefined;
    const { problems, firstSeen } = findProblems(facts, this.#firstSeen);
    this.#firstSeen = firstSeen;
    if (facts.staleMs !== undefined) return observeWithoutQuorum(facts, problems);
    if (!this.#isLeader) return undefined;
    const maintained = findMaintenance(facts, () => manager.history());
    return observeAsLeader(facts, problems, settings.severity, maintained);
  }

  async #send(url: string, row: AlertRow, message: Message): Promise<void> {
    const { config, log } = this.#agent;
    const origin = { ...row.settings, node: config.hostname, atMs: Date.now() };
    const delivery = await deliver(url, encodeMessage(message, origin), this.#stop);
    const current = this.#row;
    if (current === undefined) return;
    this.#notifier.finishMessage(current, message, delivery, performance.now());
    if (delivery.error) log.warn({ reason: delivery.error }, 'alert not delivered');
    else log.info({ count: message.firing.length + message.resolved.length }, 'alert delivered');
    await this.#record();
  }

  /** The next tick retries a failed write. */
  async #record(): Promise<void> {
    const row = this.#row;
    const record = row && this.#notifier.nextRecord(row);
    if (record === undefined || this.#isRecording) return;
    this.#isRecording = true;
    try {
      await this.#manager.group.propose({ kind: 'alert_record', record });
      this.#notifier.finishRecord(record);
    } catch (err) {
      this.#agent.log.debug({ err }, 'alert not recorded');
    } finally {
      this.#isRecording = false;
    }
  }
}
