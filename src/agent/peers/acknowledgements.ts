import { performance } from 'node:perf_hooks';
import { setTimeout as delay } from 'node:timers/promises';
import { groupBy } from '../../base/collections.ts';
import { withTimeLimit } from '../../base/io/abort-with.ts';
import { CoreDriver } from '../../base/io/driver.ts';
import { oncePerTick } from '../../base/io/once-per-tick.ts';
import {
  type AcknowledgementInput,
  type AcknowledgementReady,
  Acknowledgements,
  HOLD_MS,
  REQUEST_MS_MAX,
  type Records,
  type RecordVersion,
  type RoundChannel,
  type RoundResult,
  type Settled,
} from '../../gossip/index.ts';
import type { Log } from '../host/log.ts';
import type { PeerClient } from './peer-client.ts';

/** Interval of flow counts while a drain is waiting. */
const FLOWS_POLL_MS = 10;
/** A request often overtakes the gossip message with its records: they count as lost after this time. */
const OVERDUE_MS = 50;
/** Requests held at a time; further ones are answered immediately. */
const HELD_REQUESTS_MAX = 1024;

/** Minimum drain time, for packets in flight when the last node stopped sending work. */
const DRAIN_MS_MIN = 50;
/** A drain that waits for silent nodes looks at the task's connections this often. */
const CLIENTS_POLL_MS = 100;

/** Drains wait for an agent that has been unreachable for less than this. */
const RESTARTING_MS_MAX = 10_000;

/** Names the requesting node's records of a topic, up to a version. */
interface Written extends RecordVersion {
  readonly topic: string;
}

/** A condition that nodes confirm to each other. It has at least one of these parts. */
export interface AcknowledgedFact {
  /** The node has applied these records. */
  readonly has?: Written | undefined;
  /** After that, the node has no connections to the task with this id. */
  readonly free?: string | undefined;
}

/** Format: `has TOPIC EPOCH SEQ`, `free TASK`, or both. */
export function encodeFact({ has, free }: AcknowledgedFact): string {
  const parts = [has && `has ${has.topic} ${has.epoch} ${has.seq}`, free && `free ${free}`];
  return parts.filter(Boolean).join(' ');
}

export function decodeFact(text: string): AcknowledgedFact | undefined {
  const match = /^(?: has (\S+) (\d{1,15}) (\d{1,15}))?(?: free (\S+))?$/.exec(` ${text}`);
  if (match === null) return undefined;
  const [, topic, epoch, seq, free] = match;
  const has = topic === undefined ? undefined : { topic, epoch: Number(epoch), seq: Number(seq) };
  return { has, free };
}

export interface Drain {
  readonly taskId: string;
  readonly topics: readonly string[];
  /** Nodes get this long to apply the task's records. */
  readonly confirmMs: number;
  /** Their connections then get this long to end. */
  readonly drainMs: number;
  /** Returns whether the task has a client, or has had one since the previous call. */
  hasClients(): boolean;
}

type WaitOptions = Omit<Extract<AcknowledgementInput, { kind: 'wait' }>, 'kind' | 'id'>;
type Outcome = Omit<Settled, 'id'>;

const DONE: Outcome = { missing: [], skipped: [], lacking: [] };

export interface AcknowledgementDependencies {
  readonly self: string;
  readonly records: Pick<Records, 'version' | 'isSubscribed' | 'mayReceive' | 'sync' | 'expedite'>;
  readonly rounds: RoundChannel;
  /** Whether the tables published last include all records received so far. */
  areTablesCurrent(): boolean;
  /** Resolves when the packet thread and the proxy use the tables published last. */
  tablesApplied(): Promise<void>;
  /** Returns the number of open connections from this node to each task. */
  flowsTo(taskIds: readonly string[]): Promise<readonly number[]>;
  /** Resolves to those of the facts that hold on a node that rounds cannot reach yet. */
  readonly request: PeerClient['confirm'];
  readonly log: Log;
}

/**
 * Waits until the live nodes of a network have applied the records that this node published, and confirms the
 * same to other nodes. See docs/adr/0020 and 0051.
 */
export class NodeAcknowledgements {
  readonly #deps: AcknowledgementDependencies;
  readonly #core = new Acknowledgements();
  readonly #driver: CoreDriver<AcknowledgementInput, AcknowledgementReady>;
  readonly #waits = new Map<number, (outcome: Outcome) => void>();
  /** Wakes the requests that wait for new tables. */
  readonly #waiting = new Set<() => void>();
  /** The waits of tasks that change together share one round. */
  readonly #askSoon = oncePerTick(() => this.#driver.input({ kind: 'timeout' }));
  readonly #closing = new AbortController();
  #peers: readonly string[] = [];
  /** Holds the time until which each restarting member is waited for. */
  #restarting = new Map<string, number>();
  #restartingTimer: NodeJS.Timeout | undefined;
  /** Holds the time at which each member became silent. */
  #silent = new Map<string, number>();
  #drains = 0;
  #waitCount = 0;
  readonly #counts = {
    acknowledged: 0,
    expired: 0,
    /** Sum over the acknowledged waits. */
    waitedMsTotal: 0,
  };

  constructor(dependencies: AcknowledgementDependencies) {
    this.#deps = dependencies;
    this.#driver = new CoreDriver(this.#core, (ready) => this.#perform(ready));
    this.#driver.start();
    dependencies.rounds.listen({
      confirm: (origin, facts) => this.confirm(origin, facts, this.#closing.signal),
      onResult: (result) => this.#onResult(result),
    });
    this.setMembers([]);
  }

  /**
   * @param ids The other members that are not known to be dead.
   * @param restarting Those whose agent is unreachable.
   */
  setMembers(ids: readonly string[], restarting: readonly string[] = []): void {
    this.#peers = ids;
    const untilMs = performance.now() + RESTARTING_MS_MAX;
    this.#restarting = new Map(restarting.map((id) => [id, this.#restarting.get(id) ?? untilMs]));
    this.#updateMembers();
  }

  /**
   * Resolves when the nodes have applied the records that make a task draining, and have no connections to it, or after
   * the timeouts.
   *
   * Meanwhile all waits include nodes whose agent has just gone: their connections go on, and they send a task new
   * ones until their next agent knows better.
   */
  async drained(drain: Drain): Promise<void> {
    this.#drains += 1;
    if (this.#restarting.size > 0) this.#updateMembers();
    try {
      await this.#drain(drain);
    } finally {
      this.#drains -= 1;
      if (this.#restarting.size > 0) this.#updateMembers();
    }
  }

  async #drain({ taskId, topics, confirmMs, drainMs, hasClients }: Drain): Promise<void> {
    const endMs = performance.now() + confirmMs;
    const written = this.#expedite(topics);
    const facts = written.map((has) => encodeFact({ has }));
    // Most nodes have no connection to the task, and say so in the same answer.
    const optional = written.map((has) => encodeFact({ has, free: taskId }));
    const freed = (ids: readonly string[]) =>
      this.#wait({ facts: [encodeFact({ free: taskId })], among: new Set(ids), forMs: drainMs });
    const among = this.#subscribers(topics);
    const { skipped, lacking } = await this.#wait({ facts, optional, among, forMs: confirmMs });
    if (skipped.length > 0) hasClients();
    // A task without networks can have connections to its host ports.
    await Promise.all([delay(DRAIN_MS_MIN), freed(facts.length > 0 ? lacking : [...among])]);
    // The data process of a silent node goes on forwarding. If the task has clients now, they may come from there.
    while (skipped.length > 0 && performance.now() < endMs && hasClients()) {
      const wait = { facts, among: new Set(skipped), forMs: CLIENTS_POLL_MS, waitsForSilent: true };
      if ((await this.#settled(wait)).missing.length === 0) return void (await freed(skipped));
    }
  }

  #updateMembers(): void {
    const nowMs = performance.now();
    const awaited = this.#restarting
      .entries()
      .filter(([, untilMs]) => this.#drains > 0 && untilMs > nowMs)
      .toArray();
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

  /**
   * Resolves when their subscribers have applied this node's records of these topics, except for silent ones. It resolves
   * to false after a timeout.
   */
  async published(topics: readonly string[], timeoutMs: number): Promise<boolean> {
    const facts = this.#expedite(topics).map((has) => encodeFact({ has }));
    const wait = { facts, among: this.#subscribers(topics), forMs: timeoutMs };
    return (await this.#wait(wait)).missing.length === 0;
  }

  /** Returns whether the agent of a subscriber has exited or become silent within this time. Dead hosts do not count. */
  hasLostPeer(topics: readonly string[], withinMs: number): boolean {
    const sinceMs = performance.now() - withinMs;
    const lost = [
      ...this.#silent.entries().filter(([id, atMs]) => atMs > sinceMs && this.#peers.includes(id)),
      ...this.#restarting.entries().filter(([, untilMs]) => untilMs - RESTARTING_MS_MAX > sinceMs),
    ].map(([id]) => id);
    return this.peersOn(topics, lost).length > 0;
  }

  stats() {
    return { waits: this.#core.waitCount, ...this.#counts };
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
    const untilMs = performance.now() + HOLD_MS;
    this.#requestMissing(peer, facts);
    for (;;) {
      const applied = facts.filter(({ fact }) => this.#hasApplied(peer, fact));
      const taskIds = [...new Set(applied.flatMap(({ fact }) => fact.free ?? []))];
      const flows = taskIds.length > 0 ? await this.#deps.flowsTo(taskIds) : [];
      const busy = new Set(taskIds.filter((_, i) => flows[i] !== 0));
      const found = applied.filter(({ fact }) => fact.free === undefined || !busy.has(fact.free));
      const leftMs = untilMs - performance.now();
      const isOver = signal.aborted || leftMs <= 0 || this.#waiting.size >= HELD_REQUESTS_MAX;
      if (found.length > 0) await this.#deps.tablesApplied();
      if (found.length > 0 || isOver) return found.map(({ text }) => text);
      await this.#tablesChanged(busy.size > 0 ? Math.min(FLOWS_POLL_MS, leftMs) : leftMs);
    }
  }

  close(): void {
    this.#driver.stop();
    this.#deps.rounds.listen(undefined);
    this.#closing.abort();
    for (const settle of this.#waits.values()) settle(DONE);
    this.#waits.clear();
    this.tablesPublished();
  }

  /** Makes this node's writes of the topics urgent, and returns their versions. */
  #expedite(topics: readonly string[]): readonly Written[] {
    const { records, self } = this.#deps;
    return topics.flatMap((topic) => {
      const version = records.version(topic, self);
      records.expedite(topic);
      return version === undefined ? [] : { topic, ...version };
    });
  }

  #subscribers(topics: readonly string[]): ReadonlySet<string> {
    const peers = this.peersOn(topics, [...this.#peers, ...this.#restarting.keys()]);
    return new Set([this.#deps.self, ...peers]);
  }

  /** Counts the wait, and reports a timeout unless that is the end of a drain time. */
  async #wait(wait: WaitOptions): Promise<Outcome> {
    const startedMs = performance.now();
    const outcome = await this.#settled(wait);
    if (outcome === DONE) return outcome;
    if (outcome.missing.length === 0) {
      this.#counts.acknowledged += 1;
      this.#counts.waitedMsTotal += performance.now() - startedMs;
    } else if (wait.facts.some((fact) => decodeFact(fact)?.has)) {
      this.#counts.expired += 1;
      const detail = { nodes: outcome.missing, waitedMs: wait.forMs };
      this.#deps.log.warn(detail, 'nodes did not acknowledge in time');
    }
    return outcome;
  }

  async #settled(wait: WaitOptions): Promise<Outcome> {
    if (wait.facts.length === 0 || wait.among?.size === 0 || this.#closing.signal.aborted)
      return DONE;
    this.#waitCount += 1;
    const id = this.#waitCount;
    return new Promise((resolve) => {
      this.#waits.set(id, resolve);
      this.#driver.input({ kind: 'wait', id, ...wait, isDeferred: true });
      this.#askSoon();
    });
  }

  /** Performs the effects in the order that `AcknowledgementReady` requires. */
  #perform({ requests, settled }: AcknowledgementReady): void {
    const { rounds } = this.#deps;
    const byRound = groupBy(requests, ({ member }) => rounds.knowsSubscriptions(member));
    if (byRound.has(true)) rounds.ask(byRound.get(true) ?? []);
    for (const { request, member, facts } of byRound.get(false) ?? [])
      void this.#request(request, member, facts);
    for (const { id, ...outcome } of settled) {
      this.#waits.get(id)?.(outcome);
      this.#waits.delete(id);
    }
  }

  #onResult(result: RoundResult): void {
    if (result.kind === 'silent') {
      const { log } = this.#deps;
      for (const node of result.ids)
        if (!this.#silent.has(node)) log.info({ node }, 'node is silent: not waited for');
      const nowMs = performance.now();
      this.#silent = new Map(result.ids.map((id) => [id, this.#silent.get(id) ?? nowMs]));
    }
    this.#driver.input(result);
  }

  async #request(request: number, member: string, facts: readonly string[]): Promise<void> {
    const found = await withTimeLimit(REQUEST_MS_MAX, [this.#closing.signal], (signal) =>
      this.#deps.request(member, facts, signal),
    ).catch(({ message }: Error) => {
      this.#deps.log.debug({ node: member, error: message }, 'acknowledgement request failed');
      return [];
    });
    this.#driver.input({ kind: 'answers', answers: [{ request, facts: found }] });
  }

  #hasApplied(peer: string, { has }: AcknowledgedFact): boolean {
    if (has === undefined || !this.#deps.records.isSubscribed(has.topic)) return true;
    return !this.#lacks(peer, has) && this.#deps.areTablesCurrent();
  }

  /** Records of topics without a subscription do not affect this node. */
  #lacks(peer: string, { topic, epoch, seq }: Written): boolean {
    const { records } = this.#deps;
    const version = records.version(topic, peer);
    if (version === undefined) return records.isSubscribed(topic);
    return version.epoch < epoch || (version.epoch === epoch && version.seq < seq);
  }

  /** Requests records that have not arrived: their messages may have been lost. */
  #requestMissing(peer: string, facts: readonly { readonly fact: AcknowledgedFact }[]): void {
    const { records, self } = this.#deps;
    const isBehind = () => facts.some(({ fact }) => fact.has && this.#lacks(peer, fact.has));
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
