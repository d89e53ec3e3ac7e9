import * as z from 'zod';
import type { Logger } from '../../base/logger.ts';
import type { DetectedProblem } from '../../model/problem-codes.ts';
import { formatProblem } from '../../model/problem-texts.ts';
import type { NodeId } from '../../model/swarm-model.ts';
import { findOddClock } from '../core/clock-skew.ts';

const INTERVAL_MS = 20_000;
/** A reading outlasts one missed exchange. */
const READING_LIFE_MS = 50_000;
const CALL_MS_MAX = 5_000;
const MANAGERS_MAX = 128;

const requestSchema = z.object({ nowMs: z.number() });
const responseSchema = z
  .array(z.object({ nodeId: z.string().max(64), nowMs: z.number() }))
  .max(MANAGERS_MAX);

export interface ClockGroup {
  readonly nodeId: NodeId;
  readonly log: Logger;
  nowMs(): number;
  callManager(nodeId: NodeId, method: string, params: object, timeoutMs: number): Promise<unknown>;
}

/**
 * Compares this manager's clock with those of the others. Its agent cannot, because it has its session with this
 * manager. Each follower sends its time to the leader, and gets everyone's in return. That uses the forwarding
 * connection, which outlasts a step that makes certificates appear expired.
 */
export class ManagerClocks {
  readonly methods = {
    'manager.clocks': (params: unknown, from: NodeId) => {
      const request = requestSchema.safeParse(params).data;
      if (request !== undefined) this.#note([{ nodeId: from, ...request }]);
      const own = { nodeId: this.#group.nodeId, nowMs: this.#group.nowMs() };
      return Promise.resolve([own, ...this.#listOthers()]);
    },
  };
  readonly #group: ClockGroup;
  readonly #monotonicMs: () => number;
  readonly #readings = new Map<string, { readonly nowMs: number; readonly atMs: number }>();
  #asked: { readonly leader: NodeId; readonly atMs: number } | undefined;
  #logged: string | undefined;

  constructor(group: ClockGroup, monotonicMs = () => performance.now()) {
    this.#group = group;
    this.#monotonicMs = monotonicMs;
  }

  get problem(): DetectedProblem | undefined {
    const ownMs = this.#group.nowMs();
    return findOddClock(this.#listOthers().map(({ nowMs }) => ownMs - nowMs));
  }

  /** Call this regularly. It never rejects. */
  async check(leader: NodeId | undefined): Promise<void> {
    const [group, atMs] = [this.#group, this.#monotonicMs()];
    if (leader === undefined || leader === group.nodeId) return;
    if (this.#asked?.leader === leader && atMs - this.#asked.atMs < INTERVAL_MS) return;
    this.#asked = { leader, atMs };
    const params = { nowMs: group.nowMs() };
    const response = await group.callManager(leader, 'manager.clocks', params, CALL_MS_MAX);
    this.#note(responseSchema.safeParse(response).data ?? []);
  }

  #note(times: z.infer<typeof responseSchema>): void {
    const atMs = this.#monotonicMs();
    for (const { nodeId, nowMs } of times)
      if (nodeId !== this.#group.nodeId) this.#readings.set(nodeId, { nowMs, atMs });
    const skew = this.problem;
    const problem = skew && formatProblem(skew);
    if (problem !== undefined && problem !== this.#logged)
      this.#group.log.warn({ problem }, 'clock skew detected');
    this.#logged = problem;
  }

  #listOthers(): z.infer<typeof responseSchema> {
    const monotonicMs = this.#monotonicMs();
    for (const [nodeId, { atMs }] of this.#readings)
      if (monotonicMs - atMs > READING_LIFE_MS) this.#readings.delete(nodeId);
    return Array.from(this.#readings, ([nodeId, { nowMs, atMs }]) => ({
      nodeId,
      nowMs: nowMs + monotonicMs - atMs,
    }));
  }
}
