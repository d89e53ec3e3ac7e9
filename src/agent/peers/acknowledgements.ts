import { performance } from 'node:perf_hooks';
import { CoreDriver } from '../../base/io/driver.js';
import {
  type AcknowledgementInput,
  type AcknowledgementReady,
  Acknowledgements,
  type Records,
} from '../../gossip/index.js';
import type { Log } from '../host/log.js';

/** Long poll: a request is answered with an empty list after this time, which shows that the node is alive. */
const HOLD_MS = 2000;
/** Interval of flow counts while a drain is waiting. */
const FLOWS_POLL_MS = 10;
/** A request often overtakes the gossip message with its records: they count as lost after this time. */
const OVERDUE_MS = 50;
/** Requests held at a time; further ones are answered immediately. */
const HELD_REQUESTS_MAX = 1024;
/** Timeout of a request: `HOLD_MS` plus the round trip. */
const ANSWER_MS_MAX = 4000;

/** Drains wait for an agent that has been away for less than this. */
const RESTARTING_MS_MAX = 10_000;

/** A condition that nodes confirm to each other. */
export type Fact =
  /** The node has applied the requesting node's records of this topic up to this version. */
  | { readonly kind: 'has'; readonly topic: string; readonly epoch: number; readonly seq: number }
  /** The node has no connections to this task. */
  | { readonly kind: 'free'; readonly taskId: string };

/** Format: `has TOPIC EPOCH SEQ` or `free TASK`. */
export function encodeFact(fact: Fact): string {
  if (fact.kind === 'free') return `free ${fact.taskId}`;
  return `has ${fact.topic} ${fact.epoch} ${fact.seq}`;
}

export function decodeFact(text: string): Fact | undefined {
  const has = /^has (\S+) (\d{1,15}) (\d{1,15})$/.exec(text);
  if (has !== null)
    return { kind: 'has', topic: has[1] ?? '', epoch: Number(has[2]), seq: Number(has[3]) };
  const free = /^free (\S+)$/.exec(text);
  return free === null ? undefined : { kind: 'free', taskId: free[1] ?? '' };
}

export interface AcknowledgementDependencies {
  readonly self: string;
  readonly records: Pick<Records, 'version' | 'isSubscribed' | 'mayReceive' | 'sync'>;
  /** Whether the tables published last include all records received so far. */
  areTablesCurrent(): boolean;
  /** Resolves when the packet thread and the proxy use the tables published last. */
  tablesApplied(): Promise<void>;
  /** Connections from this node to each of the tasks. */
  flowsTo(taskIds: readonly string[]): Promise<readonly number[]>;
  /** Resolves to those of the facts that hold on another node. */
  request(
    nodeId: string,
    facts: readonly string[],
    signal: AbortSignal,
  ): Promise<readonly string[]>;
  readonly log: Log;
}

export interface AcknowledgementStats {
  readonly waits: number;
  readonly acknowledged: number;
  /** Waits that timed out. */
  readonly expired: number;
  /** Sum over the acknowledged waits. */
  readonly waitedMsTotal: number;
}

/**
 * Waits until the live nodes of a network have applied the records that this node published, and confirms the
 * same to other nodes. See docs/adr/0020.
 */
export class NodeAcknowledgements {
  readonly #deps: AcknowledgementDependencies;
  readonly #core = new Acknowledgements();
  readonly #driver: CoreDriver<
    Exclude<AcknowledgementInput, { readonly kind: 'timeout' }>,
    AcknowledgementReady
  >;
  readonly #waits = new Map<number, (missing: readonly string[]) => void>();
  /** Wakes the requests that wait for new tables. */
  readonly #waiting = new Set<() => void>();
  readonly #closing = new AbortController();
  #peers: readonly string[] = [];
  /** Holds the time until which each restarting member is waited for. */
  #restarting = new Map<string, number>();
  #restartingTimer: NodeJS.Timeout | undefined;
  #drains = 0;
  #waitCount = 0;
  #acknowledged = 0;
  #expired = 0;
  #waitedMsTotal = 0;

  constructor(dependencies: AcknowledgementDependencies) {
    this.#deps = dependencies;
    this.#driver = new CoreDriver(this.#core, (ready) => this.#perform(ready));
    this.#driver.start();
    this.setMembers([]);
  }

  /**
   * @param ids The other members that are not known to be dead.
   * @param restarting Those whose agent is away.
   */
  setMembers(ids: readonly string[], restarting: readonly string[] = []): void {
    this.#peers = ids;
    const untilMs = performance.now() + RESTARTING_MS_MAX;
    this.#restarting = new Map(restarting.map((id) => [id, this.#restarting.get(id) ?? untilMs]));
    this.#updateMembers();
  }

  /**
   * During `drain`, waits include nodes whose agent has just gone: their connections go on, and they send a task new
   * ones until their next agent knows better.
   */
  async whileDraining(drain: () => Promise<unknown>): Promise<void> {
    this.#drains += 1;
    if (this.#restarting.size > 0) this.#updateMembers();
    try {
      await drain();
    } finally {
      this.#drains -= 1;
      if (this.#restarting.size > 0) this.#updateMembers();
    }
  }

  #updateMembers(): void {
    const nowMs = performance.now();
    const awaited = [...this.#restarting].filter(
      ([, untilMs]) => this.#drains > 0 && untilMs > nowMs,
    );
    clearTimeout(this.#restartingTimer);
    if (awaited.length > 0)
      this.#restartingTimer = setTimeout(() => this.#updateMembers(), 500).unref();
    // This node confirms too: it also has a packet thread and flows.
    const ids = [this.#deps.self, ...this.#peers, ...awaited.map(([id]) => id)];
    this.#driver.input({ kind: 'members', ids });
  }

  /** The other live members that receive any of these topics. */
  peersOn(topics: readonly string[], peers = this.#peers): readonly string[] {
    const { records } = this.#deps;
    return peers.filter((id) => topics.some((topic) => records.mayReceive(topic, id)));
  }

  /** Resolves when their subscribers have applied this node's records of these topics; false after a timeout. */
  async published(topics: readonly string[], timeoutMs: number): Promise<boolean> {
    const { records, self } = this.#deps;
    const facts = topics.flatMap((topic) => {
      const version = records.version(topic, self);
      return version === undefined ? [] : [encodeFact({ kind: 'has', topic, ...version })];
    });
    return this.#wait(facts, topics, timeoutMs, true);
  }

  /** Resolves when no subscriber of the topics has connections to the task; false after a timeout. */
  freed(taskId: string, timeoutMs: number, topics: readonly string[]): Promise<boolean> {
    return this.#wait([encodeFact({ kind: 'free', taskId })], topics, timeoutMs, false);
  }

  stats(): AcknowledgementStats {
    return {
      waits: this.#core.waitCount,
      acknowledged: this.#acknowledged,
      expired: this.#expired,
      waitedMsTotal: this.#waitedMsTotal,
    };
  }

  tablesPublished(): void {
    for (const wake of [...this.#waiting]) wake();
  }

  /** Resolves to the facts that hold, as soon as there is one; to an empty list after `HOLD_MS`. */
  async confirm(
    peer: string,
    texts: readonly string[],
    signal: AbortSignal,
  ): Promise<readonly string[]> {
    const facts = texts.flatMap((text) => {
      const fact = decodeFact(text);
      return fact === undefined ? [] : [{ text, fact }];
    });
    const taskIds = facts.flatMap(({ fact }) => (fact.kind === 'free' ? fact.taskId : []));
    const waitsForFlows = taskIds.length > 0;
    const untilMs = performance.now() + HOLD_MS;
    this.#requestMissing(peer, facts);
    for (;;) {
      const flows = waitsForFlows ? await this.#deps.flowsTo(taskIds) : [];
      const free = new Set(taskIds.filter((_, i) => flows[i] === 0));
      const found = facts.filter(({ fact }) => this.#holds(peer, fact, free));
      const leftMs = untilMs - performance.now();
      const isOver = signal.aborted || leftMs <= 0 || this.#waiting.size >= HELD_REQUESTS_MAX;
      if (found.length > 0) await this.#deps.tablesApplied();
      if (found.length > 0 || isOver) return found.map(({ text }) => text);
      await this.#tablesChanged(waitsForFlows ? Math.min(FLOWS_POLL_MS, leftMs) : leftMs);
    }
  }

  close(): void {
    this.#driver.stop();
    this.#closing.abort();
    for (const settle of this.#waits.values()) settle([]);
    this.#waits.clear();
    this.tablesPublished();
  }

  async #wait(
    facts: readonly string[],
    topics: readonly string[],
    timeoutMs: number,
    isExpected: boolean,
  ): Promise<boolean> {
    if (facts.length === 0 || this.#closing.signal.aborted) return true;
    this.#waitCount += 1;
    const id = this.#waitCount;
    const peers = this.peersOn(topics, [...this.#peers, ...this.#restarting.keys()]);
    const among = new Set([this.#deps.self, ...peers]);
    const startedMs = performance.now();
    const missing = await new Promise<readonly string[]>((resolve) => {
      this.#waits.set(id, resolve);
      this.#driver.input({ kind: 'wait', id, facts, forMs: timeoutMs, among });
    });
    if (missing.length === 0) {
      this.#acknowledged += 1;
      this.#waitedMsTotal += performance.now() - startedMs;
      return true;
    }
    if (isExpected) {
      this.#expired += 1;
      const detail = { nodes: missing, waitedMs: timeoutMs };
      this.#deps.log.warn(detail, 'nodes did not acknowledge in time');
    }
    return false;
  }

  /** Performs the effects in the order that `AcknowledgementReady` requires. */
  #perform({ requests, settled }: AcknowledgementReady): void {
    for (const { request, member, facts } of requests) void this.#request(request, member, facts);
    for (const { id, missing } of settled) {
      this.#waits.get(id)?.(missing);
      this.#waits.delete(id);
    }
  }

  async #request(request: number, member: string, facts: readonly string[]): Promise<void> {
    const { self } = this.#deps;
    const signal = AbortSignal.any([this.#closing.signal, AbortSignal.timeout(ANSWER_MS_MAX)]);
    try {
      const found =
        member === self
          ? await this.confirm(self, facts, signal)
          : await this.#deps.request(member, facts, signal);
      this.#driver.input({ kind: 'answer', request, facts: found });
    } catch (error) {
      const detail = { node: member, error: (error as Error).message };
      this.#deps.log.debug(detail, 'acknowledgement request failed');
      this.#driver.input({ kind: 'failed', request });
    }
  }

  #holds(peer: string, fact: Fact, freeTasks: ReadonlySet<string>): boolean {
    const { records, areTablesCurrent } = this.#deps;
    if (fact.kind === 'free') return freeTasks.has(fact.taskId);
    // Records of other topics do not affect this node.
    if (!records.isSubscribed(fact.topic)) return true;
    return this.#hasRecords(peer, fact) && areTablesCurrent();
  }

  #hasRecords(peer: string, { topic, epoch, seq }: Extract<Fact, { kind: 'has' }>): boolean {
    const version = this.#deps.records.version(topic, peer);
    if (version === undefined) return false;
    return version.epoch > epoch || (version.epoch === epoch && version.seq >= seq);
  }

  /** Requests records that have not arrived: their messages may have been lost. */
  #requestMissing(peer: string, facts: readonly { readonly fact: Fact }[]): void {
    const { records, self } = this.#deps;
    const isBehind = () =>
      facts.some(
        ({ fact }) =>
          fact.kind === 'has' && records.isSubscribed(fact.topic) && !this.#hasRecords(peer, fact),
      );
    if (peer === self || !isBehind()) return;
    setTimeout(() => isBehind() && records.sync(peer), OVERDUE_MS).unref();
  }

  /** Resolves when new tables are published, or after `timeoutMs`. */
  #tablesChanged(timeoutMs: number): Promise<void> {
    return new Promise((resolve) => {
      const wake = () => {
        clearTimeout(timer);
        this.#waiting.delete(wake);
        resolve();
      };
      const timer = setTimeout(wake, timeoutMs);
      this.#waiting.add(wake);
    });
  }
}
