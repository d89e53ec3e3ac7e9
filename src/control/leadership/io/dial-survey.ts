import * as z from 'zod';
import { backoffMs } from '../../../base/backoff.ts';

/** The pause between surveys doubles from the first value to the second. An election ends within the first. */
const PAUSE_FIRST_MS = 1_000;
const PAUSE_MS_MAX = 8_000;
/** Outlasts the longest pause and the survey after it. */
const REPORT_LIFE_MS = 16_000;
/** Concurrent surveys of several managers share one round of probes. */
const PROBES_LIFE_MS = 1_000;
const VOTERS_MAX = 128;

const raftId = z.int().min(1);
const reportsSchema = z
  .array(
    z.object({ from: raftId, dials: z.array(raftId).max(VOTERS_MAX), ageMs: z.number().min(0) }),
  )
  .max(VOTERS_MAX);
const pushSchema = z.object({ reports: reportsSchema, isRelayed: z.boolean() });

export interface DialSurveyConfig {
  readonly self: number;
  /** The other voters. */
  peers(): readonly number[];
  /** 0 if unknown. */
  leader(): number;
  /** Opens a new connection to a manager, and closes it. Never rejects. */
  probe(id: number): Promise<boolean>;
  /** Resolves to the result of another manager's method, or to `undefined`. Never rejects. */
  call(id: number, method: string, params: object): Promise<unknown>;
}

/**
 * Finds out which managers can dial which. A manager that has a reason to doubt the leader asks all others to probe each
 * other. The leader may be unable to dial those who know, so a follower also passes its results on.
 */
export class DialSurvey {
  readonly methods = {
    'raft.dials': async () => {
      await this.#probeAll();
      return this.#encode();
    },
    'raft.dials_seen': (params: unknown) => Promise.resolve(this.#onPush(params)),
  };
  readonly #config: DialSurveyConfig;
  readonly #reports = new Map<number, { dials: readonly number[]; atMs: number }>();
  #probing: Promise<void> | undefined;
  #pauseMs = PAUSE_FIRST_MS;
  /** `undefined` while there is no reason for a survey. */
  #dueMs: number | undefined;
  #isRunning = false;

  constructor(config: DialSurveyConfig) {
    this.#config = config;
  }

  /** Returns `undefined` without a recent report of `from`. */
  dials(from: number, to: number): boolean | undefined {
    return this.#ageMsOf(from) < REPORT_LIFE_MS
      ? this.#reports.get(from)?.dials.includes(to)
      : undefined;
  }

  /** Call this regularly. Nothing is sent unless `isNeeded`. */
  step(isNeeded: boolean, nowMs: number): void {
    if (!isNeeded) {
      this.#dueMs = undefined;
      this.#pauseMs = PAUSE_FIRST_MS;
      return;
    }
    this.#dueMs ??= nowMs + this.#pauseMs;
    if (this.#isRunning || nowMs < this.#dueMs) return;
    this.#pauseMs = backoffMs(this.#pauseMs, 1, PAUSE_MS_MAX);
    this.#dueMs = nowMs + this.#pauseMs;
    this.#isRunning = true;
    void this.#run().finally(() => {
      this.#isRunning = false;
    });
  }

  async #run(): Promise<void> {
    const { self, peers, leader, call } = this.#config;
    const pulls = peers().map(async (id) =>
      this.#merge(reportsSchema.safeParse(await call(id, 'raft.dials', {})).data ?? []),
    );
    await Promise.all([this.#probeAll(), ...pulls]);
    if (leader() === self) return;
    for (const id of peers()) if (this.dials(self, id)) this.#push(id, false);
  }

  #push(id: number, isRelayed: boolean): void {
    void this.#config.call(id, 'raft.dials_seen', { reports: this.#encode(), isRelayed });
  }

  #onPush(params: unknown): void {
    const push = pushSchema.safeParse(params).data;
    if (push === undefined) return;
    this.#merge(push.reports);
    const leader = this.#config.leader();
    if (!push.isRelayed && this.#config.peers().includes(leader)) this.#push(leader, true);
  }

  async #probeAll(): Promise<void> {
    const { self, peers, probe } = this.#config;
    if (this.#ageMsOf(self) < PROBES_LIFE_MS) return;
    this.#probing ??= Promise.all(peers().map(async (id) => ((await probe(id)) ? [id] : []))).then(
      (reached) => {
        this.#reports.set(self, { dials: reached.flat(), atMs: performance.now() });
        this.#probing = undefined;
      },
    );
    await this.#probing;
  }

  #merge(reports: z.infer<typeof reportsSchema>): void {
    const peers = this.#config.peers();
    for (const id of this.#reports.keys())
      if (this.#ageMsOf(id) >= REPORT_LIFE_MS) this.#reports.delete(id);
    for (const { from, dials, ageMs } of reports)
      if (peers.includes(from) && ageMs < this.#ageMsOf(from))
        this.#reports.set(from, { dials, atMs: performance.now() - ageMs });
  }

  #encode() {
    return this.#reports
      .entries()
      .map(([from, { dials }]) => ({ from, dials, ageMs: this.#ageMsOf(from) }))
      .filter(({ ageMs }) => ageMs < REPORT_LIFE_MS)
      .toArray();
  }

  #ageMsOf(id: number): number {
    return performance.now() - (this.#reports.get(id)?.atMs ?? Number.NEGATIVE_INFINITY);
  }
}
