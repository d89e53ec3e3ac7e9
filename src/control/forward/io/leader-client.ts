import { randomUUID } from 'node:crypto';
import { backoffMs } from '../../../base/backoff.ts';
import { defer } from '../../../base/defer.ts';
import { Emitter } from '../../../base/emitter.ts';
import { withTimeLimit } from '../../../base/io/abort-with.ts';
import { waitUntil } from '../../../base/io/wait-until.ts';
import { SwarmError } from '../../../model/swarm-error.ts';
import type { NodeId } from '../../../model/swarm-model.ts';
import { errorOf } from '../../wire/refusal.ts';
import type { CallOutcome, LeaderHint, ProposeOutcome } from '../wire/messages.ts';
import type { ForwardClient, RequestOptions, Unanswered } from './client.ts';
import { callMethod, type ForwardMethods, type Propose } from './local-calls.ts';

/** Time without a known leader after which a request fails. */
const NO_LEADER_MS_MAX = 5_000;
/** Deadline of a proposal over all attempts and leader changes. */
export const PROPOSE_MS_MAX = 15_000;
/** Timeout of one attempt. */
const ATTEMPT_MS_MAX = 5_000;
/** Time for the local state to apply an entry that the leader has committed. */
const APPLY_MS_MAX = 5_000;
/** Concurrent proposals and calls; further ones are rejected. */
const REQUESTS_MAX = 16_384;
const RETRY_FIRST_MS = 20;
const RETRY_MAX_MS = 500;
const NO_LEADER = 'the managers have no leader: more than half of them must be online';

export type LeaderLocation =
  | { readonly local: true }
  | { readonly local: false; readonly nodeId: NodeId; readonly address: LeaderHint['address'] };

export interface LeaderClientConfig extends ForwardMethods {
  readonly self: NodeId;
  /** The leader as this manager knows it. */
  readonly leader: () => LeaderLocation | undefined;
  /** Called after each change of `leader()`. */
  readonly onLeaderChange: (listener: () => void) => () => void;
  /** Proposes to the local raft node; `not_leader` if it is not the leader. */
  readonly propose: Propose;
  /** A shared client; not closed here. */
  readonly createAgentClient: (leader: LeaderHint) => ForwardClient;
  readonly appliedIndex: () => number;
  /** Resolves when the local state includes entry `index`. */
  readonly waitApplied: (index: number, signal: AbortSignal) => Promise<void>;
  readonly noLeaderMsMax?: number;
  readonly proposeMsMax?: number;
  readonly attemptMsMax?: number;
}

type Send<Done> = (
  leader: LeaderLocation,
  options: RequestOptions & { readonly signal: AbortSignal },
) => Promise<Done | Exclude<CallOutcome, { readonly kind: 'result' }> | Unanswered>;

export interface CallOptions {
  readonly timeoutMs?: number;
  /** The method is idempotent: it is retried after a lost response. */
  readonly repeatable?: boolean;
}

/**
 * Sends commands and calls to the raft leader, local or remote, across leader changes. A command
 * keeps its id through all attempts, so the store applies it once.
 */
export class LeaderClient {
  readonly #config: LeaderClientConfig;
  readonly #closing = new AbortController();
  /** The leader has changed, or this client has closed. */
  readonly #changed = new Emitter();
  readonly #unsubscribe: () => void;
  #requests = 0;

  constructor(config: LeaderClientConfig) {
    this.#config = config;
    this.#unsubscribe = config.onLeaderChange(() => this.#changed.emit());
  }

  get isClosed(): boolean {
    return this.#closing.signal.aborted;
  }

  /**
   * Resolves when the command is committed and applied to the local state.
   * @throws SwarmError the store's refusal; `SWARM_NO_QUORUM` if nothing was changed;
   *   `SWARM_OUTCOME_UNKNOWN` if the command may have been committed.
   */
  async propose(command: object, dedupe: string = randomUUID()) {
    const done = await this.#request<Extract<ProposeOutcome, { kind: 'done' }>>(
      (leader, options) =>
        leader.local
          ? this.#config.propose(dedupe, command, this.#config.self)
          : this.#config.createAgentClient(leader).propose(dedupe, command, options),
      { timeoutMs: this.#config.proposeMsMax ?? PROPOSE_MS_MAX, repeatable: true },
    );
    if (this.#config.appliedIndex() < done.index) await this.#waitApplied(done.index);
    return { id: done.id, index: done.index };
  }

  /**
   * Calls a method on the leader.
   * @throws SwarmError as `propose`.
   */
  async callLeader(method: string, params: unknown, options: CallOptions = {}): Promise<unknown> {
    const { timeoutMs = PROPOSE_MS_MAX, repeatable = false } = options;
    const { result } = await this.#request<Extract<CallOutcome, { kind: 'result' }>>(
      (leader, request) =>
        leader.local
          ? callMethod(this.#config, method, params, this.#config.self, request.signal)
          : this.#config.createAgentClient(leader).call(method, params, request),
      { timeoutMs, repeatable },
    );
    return result;
  }

  /** Pending requests fail at once. */
  close(): void {
    this.#unsubscribe();
    this.#closing.abort();
    this.#changed.emit();
  }

  async #request<Done extends { readonly kind: 'done' | 'result' }>(
    send: Send<Done>,
    options: Required<CallOptions>,
  ): Promise<Done> {
    if (this.#requests >= REQUESTS_MAX)
      throw noQuorum('too many changes are waiting for the leader: try again later');
    this.#requests++;
    try {
      return await this.#retryUntilDone(send, options);
    } finally {
      this.#requests--;
    }
  }

  async #retryUntilDone<Done extends { readonly kind: 'done' | 'result' }>(
    send: Send<Done>,
    { timeoutMs, repeatable }: Required<CallOptions>,
  ): Promise<Done> {
    const endsAtMs = performance.now() + timeoutMs;
    /** An earlier attempt may have been executed. */
    let unknown = false;
    let reason: string | undefined;
    let hinted: LeaderLocation | undefined;
    for (let attempt = 0; ; attempt++) {
      const leader: LeaderLocation | undefined =
        hinted ?? this.#config.leader() ?? (await this.#waitForLeader(endsAtMs));
      const leftMs = endsAtMs - performance.now();
      if (leader === undefined || leftMs <= 0 || this.#closing.signal.aborted)
        throw unknown ? outcomeUnknown() : noQuorum(reason);
      const outcome: Awaited<ReturnType<Send<Done>>> = await this.#attempt(send, leader, leftMs);
      if (outcome.kind === 'done' || outcome.kind === 'result') return outcome;
      if (outcome.kind === 'refused') throw errorOf(outcome.refusal);
      // Follow one hint only: a hinted manager that is not the leader knows no more than this one.
      const hint = outcome.kind === 'not_leader' && hinted === undefined && outcome.leader;
      hinted = hint ? this.#locationOf(hint, leader) : undefined;
      if (outcome.kind === 'busy') reason = outcome.reason;
      if (outcome.kind === 'unknown' || (outcome.kind === 'unanswered' && outcome.sent)) {
        unknown = true;
        if (!repeatable) throw outcomeUnknown();
      }
      if (hinted === undefined) await this.#waitForChange(pauseMs(attempt));
    }
  }

  /** Sends to one leader; cancelled as soon as another one is known. */
  async #attempt<Done>(
    send: Send<Done>,
    leader: LeaderLocation,
    leftMs: number,
  ): Promise<Awaited<ReturnType<Send<Done>>>> {
    const timeoutMs = Math.min(leftMs, this.#config.attemptMsMax ?? ATTEMPT_MS_MAX);
    const cancel = new AbortController();
    using _timer = setTimeout(() => cancel.abort(), timeoutMs);
    const check = () => {
      const current = this.#config.leader();
      if (this.#closing.signal.aborted || (current && !isSame(current, leader))) cancel.abort();
    };
    using _watch = defer(this.#changed.on(check));
    const sent = send(leader, { timeoutMs, signal: cancel.signal });
    // Remote requests observe the signal themselves, and know whether they were sent.
    return await (leader.local ? Promise.race([sent, aborted(cancel.signal)]) : sent);
  }

  /** Returns `undefined` if the hint names the manager that gave it. */
  #locationOf(
    { nodeId, address }: LeaderHint,
    hintedBy: LeaderLocation,
  ): LeaderLocation | undefined {
    const location: LeaderLocation =
      nodeId === this.#config.self ? { local: true } : { local: false, nodeId, address };
    return isSame(hintedBy, location) ? undefined : location;
  }

  async #waitForLeader(endsAtMs: number): Promise<LeaderLocation | undefined> {
    const waitMs = this.#config.noLeaderMsMax ?? NO_LEADER_MS_MAX;
    const isDone = () => this.isClosed || this.#config.leader() !== undefined;
    await waitUntil(isDone, this.#changed.on, Math.min(endsAtMs - performance.now(), waitMs));
    return this.#config.leader();
  }

  /** Resolves at the next leader change or after `timeoutMs`. */
  #waitForChange(timeoutMs: number): Promise<boolean> {
    let checks = 0;
    return waitUntil(() => this.isClosed || checks++ > 0, this.#changed.on, timeoutMs);
  }

  async #waitApplied(index: number): Promise<void> {
    const isApplied = await withTimeLimit(APPLY_MS_MAX, [this.#closing.signal], (cancel) => {
      const applied = this.#config.waitApplied(index, cancel).then(() => true);
      return Promise.race([applied, aborted(cancel).then(() => false)]);
    });
    if (isApplied) return;
    throw new SwarmError(
      { code: 'SWARM_OUTCOME_UNKNOWN' },
      'the change was made, but this manager has not received it yet: check again later',
    );
  }
}

function isSame(a: LeaderLocation, b: LeaderLocation): boolean {
  return a.local ? b.local : !b.local && a.nodeId === b.nodeId;
}

function pauseMs(attempt: number): number {
  return backoffMs(RETRY_FIRST_MS, attempt, RETRY_MAX_MS);
}

/** Resolves when `signal` aborts; a local request may still be executed. */
function aborted(signal: AbortSignal): Promise<Unanswered> {
  return new Promise((resolve) => {
    const settle = () => resolve({ kind: 'unanswered', sent: true, reason: 'cancelled' });
    if (signal.aborted) settle();
    else signal.addEventListener('abort', settle, { once: true });
  });
}

function noQuorum(reason: string | undefined): SwarmError {
  return new SwarmError({ code: 'SWARM_NO_QUORUM' }, reason ?? NO_LEADER);
}

function outcomeUnknown(): SwarmError {
  return new SwarmError(
    { code: 'SWARM_OUTCOME_UNKNOWN' },
    'the connection to the leader was lost during the change: check whether it was made, then try again',
  );
}
