import { randomInt } from 'node:crypto';
import type { Duplex } from 'node:stream';
import { setTimeout as pause } from 'node:timers/promises';
import { withoutUndefined } from '../../../base/collections.ts';
import { Emitter } from '../../../base/emitter.ts';
import { toError } from '../../../base/error.ts';
import { nowMs } from '../../../base/io/driver.ts';
import { waitUntil } from '../../../base/io/wait-until.ts';
import { Prng } from '../../../base/prng.ts';
import { raftConfig } from '../core/config.ts';
import { closedError, RaftError, refusalError, timeoutError } from '../core/errors.ts';
import { Raft } from '../core/raft.ts';
import type {
  LogIndex,
  MemberChange,
  RaftId,
  RaftReady,
  RaftStatus,
  SnapshotMeta,
} from '../core/types.ts';
import { Applier, readSnapshot } from './applier.ts';
import { PersistQueue } from './persist-queue.ts';
import { Proposals } from './proposals.ts';
import { RaftLoop } from './raft-loop.ts';
import type { RaftNodeConfig, RaftNodeStatus, RaftPurpose } from './raft-node-config.ts';
import { Reads } from './reads.ts';
import { Snapshotter } from './snapshotter.ts';
import type { SnapshotReader } from './storage/storage.ts';
import { SnapshotReceiver } from './transport/snapshot-receiver.ts';
import { SnapshotSender } from './transport/snapshot-sender.ts';
import { RaftTransport } from './transport/transport.ts';

/** Largest proposal. */
export const PROPOSAL_BYTES_MAX = 1_536 * 1_024;
/** Event loop stalls of a leader that are logged, and that make it transfer leadership. */
const STALL_LOG_MS = 300;
const STALL_TRANSFER_MS = 1_000;
/** Longest time between two checks of the connections, in heartbeat intervals. */
const TICK_FACTOR = 3.25;
/** The only member has no connections to keep alive. */
const ALONE_TICK_FACTOR = 30;
/** Time for leadership transfer and pending proposals when closing. */
const CLOSE_TRANSFER_MS_MAX = 1_000;

/** A raft member: runs the core with storage, transport and state machine. */
export class RaftNode {
  readonly #config: RaftNodeConfig;
  readonly #electionTimeoutMs: number;
  readonly #core: Raft;
  readonly #loop: RaftLoop;
  readonly #transport: RaftTransport;
  readonly #persistQueue: PersistQueue;
  readonly #applier: Applier;
  readonly #proposals = new Proposals();
  readonly #reads: Reads;
  readonly #snapshotter: Snapshotter;
  readonly #sender: SnapshotSender;
  readonly #receiver: SnapshotReceiver;
  readonly #heartbeatMs: number;
  /** Callbacks of the snapshot receiver: called once the received snapshot is stored and applied, or was ignored. */
  readonly #snapshotWaiters: (() => void)[] = [];
  readonly #statusChanged = new Emitter<[RaftStatus]>();
  readonly onStatus = this.#statusChanged.on;
  #status: RaftStatus;
  #outcomeTimer: NodeJS.Timeout | undefined;
  #stalls = 0;
  #mayRest = false;
  #state: 'open' | 'closing' | 'closed' = 'open';
  #failed = false;
  #closed: Promise<void> | undefined;

  /** @throws RaftError RAFT_SNAPSHOT_MISSING; RaftStorageError if the snapshot is damaged. */
  static async open(config: RaftNodeConfig): Promise<RaftNode> {
    const { snapshot } = config.storage.restart;
    let restored = snapshot;
    if (snapshot.index > 0) {
      const { meta, data } = await readSnapshot(config.storage, snapshot);
      config.machine.restore(data, meta);
      restored = meta;
    }
    return new RaftNode(config, restored);
  }

  private constructor(config: RaftNodeConfig, snapshot: SnapshotMeta) {
    this.#config = config;
    const { id, storage, machine, log, electionTimeoutMs, heartbeatMs } = config;
    const seed = randomInt(2 ** 47);
    const raft = raftConfig({ id, seed, ...withoutUndefined({ electionTimeoutMs, heartbeatMs }) });
    this.#electionTimeoutMs = raft.electionTimeoutMs;
    this.#core = new Raft(raft, storage.restart, nowMs());
    storage.releaseRestart();
    this.#status = this.#core.status();
    this.#loop = new RaftLoop(this.#core, {
      beforeStep: () => this.#reads.poll(),
      onResults: (ready) => this.#onResults(ready),
      send: (message) => this.#transport.send(message),
      flush: () => this.#transport.flush(),
      persist: (persist) => this.#persistQueue.write(persist),
      apply: (ready) => this.#apply(ready),
      tick: (lateMs) => this.#tick(lateMs),
      failed: (error) => this.#fail(error),
    });
    this.#transport = new RaftTransport({
      self: id,
      prng: new Prng(seed),
      idleTimeoutMs: 2 * raft.electionTimeoutMs,
      dial: (member, signal) => config.dial(member, 'log', signal),
      onMessage: (message) => this.#loop.input({ kind: 'message', message }),
      onGone: (peer) => this.#loop.input({ kind: 'peer_gone', peer }),
      onLoss: (peer) => this.#loop.input({ kind: 'peer_unreachable', peer }),
    });
    this.#persistQueue = new PersistQueue({
      storage,
      onDurable: (persist) => this.#loop.durable(persist),
      onFull: (on) => this.#loop.input({ kind: 'read_only', on }),
      onFailed: (error) => this.#fail(error),
    });
    this.#applier = new Applier({
      machine,
      storage,
      snapshot,
      deliveredIndex: storage.restart.snapshot.index,
      onApplied: (entry, result) => this.#proposals.onApplied(entry, result),
      onRestored: (meta) => {
        this.#proposals.onRestored(meta);
        this.#snapshotter.onRestored(meta);
      },
      onProgress: () => {
        this.#loop.applied(this.#applier.reportedIndex);
        this.#reads.onApplied(this.#applier.appliedIndex);
        this.#snapshotter.poll();
      },
      onFailed: (error) => this.#fail(error),
    });
    this.#reads = new Reads({
      request: (request) => this.#loop.input({ kind: 'read', request }),
      firstRequest: 1 + randomInt(2 ** 40),
      roundMs: raft.electionTimeoutMs / 2,
      retryMs: raft.heartbeatMs / 2,
      timeoutMs: 2 * raft.electionTimeoutMs,
    });
    const { snapshotEntries } = config;
    this.#snapshotter = new Snapshotter({
      machine,
      applier: this.#applier,
      storage,
      log,
      snapshotEntries: () =>
        (typeof snapshotEntries === 'function' ? snapshotEntries() : snapshotEntries) ?? 10_000,
      snapshotBytes: config.snapshotBytes ?? 64 << 20,
      lastIndex: snapshot.index,
      onSaved: (meta) => this.#onSaved(meta),
    });
    this.#sender = new SnapshotSender({
      self: id,
      log,
      dial: (member, signal) => config.dial(member, 'snapshot', signal),
      open: () => this.#openSnapshot(),
      onSent: (to, ok) => this.#loop.input({ kind: 'snapshot_sent', to, ok }),
    });
    this.#receiver = new SnapshotReceiver({
      self: id,
      log,
      check: (term, meta) => {
        if (term < this.#status.term) return 'stale';
        return meta.index <= this.#status.commitIndex ? 'have' : 'wanted';
      },
      open: (meta, sizeBytes, digest) => storage.receiveSnapshot(meta, sizeBytes, digest),
      onReceived: (from, term, meta) =>
        new Promise((resolve) => {
          this.#snapshotWaiters.push(resolve);
          const message = { kind: 'snapshot', from, to: id, term, meta } as const;
          this.#loop.input({ kind: 'message', message });
        }),
    });
    this.#heartbeatMs = raft.heartbeatMs;
    this.#onMembers();
    this.#loop.wake();
  }

  /**
   * Proposes a command. Resolves with the state machine's result once it is committed and applied on this member.
   *
   * @param data Must not be modified afterwards.
   * @throws RaftError RAFT_NOT_LEADER, RAFT_OUTCOME_UNKNOWN, RAFT_LOST, RAFT_OVERLOADED, RAFT_READ_ONLY,
   * RAFT_TOO_LARGE, RAFT_CLOSED (as a rejection).
   */
  propose(data: Uint8Array): Promise<unknown> {
    if (this.#state !== 'open') return Promise.reject(closedError());
    if (data.length > PROPOSAL_BYTES_MAX) return Promise.reject(tooLarge(data.length));
    if (this.#status.role !== 'leader') return Promise.reject(this.#notLeader());
    return this.#proposals.add(data.length, (token) =>
      this.#loop.input({ kind: 'propose', token, data }),
    );
  }

  /**
   * Linearizable read: once this resolves, the local state contains every change committed before the call.
   *
   * @throws RaftError RAFT_NO_LEADER, RAFT_OVERLOADED, RAFT_CLOSED (as a rejection).
   */
  read(): Promise<void> {
    if (this.#state !== 'open') return Promise.reject(closedError());
    const read = this.#reads.add();
    this.#loop.wake();
    return read;
  }

  /**
   * Resolves when the change is committed.
   *
   * @throws RaftError RAFT_MEMBERS, RAFT_NOT_LEADER, RAFT_OUTCOME_UNKNOWN, RAFT_LOST, RAFT_CLOSED (as a rejection).
   */
  async changeMembers(change: MemberChange): Promise<void> {
    if (this.#state !== 'open') throw closedError();
    if (this.#status.role !== 'leader') throw this.#notLeader();
    await this.#proposals.add(0, (token) =>
      this.#loop.input({ kind: 'propose_members', token, change }),
    );
  }

  /**
   * Adds a learner, and promotes it to voter once it has caught up: until then commits do not depend on it. After a
   * timeout it remains a learner.
   *
   * @param context See `Member`.
   * @throws RaftError RAFT_TIMEOUT, and the errors of `changeMembers`.
   */
  async addVoter(
    id: RaftId,
    context: string,
    { timeoutMs = 30_000 }: { readonly timeoutMs?: number } = {},
  ): Promise<void> {
    const untilMs = nowMs() + timeoutMs;
    for (;;) {
      const member = this.#status.members.find((known) => known.id === id);
      if (member?.voter === true) return;
      try {
        await this.changeMembers(
          member === undefined ? { kind: 'add_learner', id, context } : { kind: 'promote', id },
        );
      } catch (error) {
        if (!isRetryable(error)) throw error;
        if (nowMs() > untilMs) throw timeoutError('adding the new manager', timeoutMs);
        await pause(this.#electionTimeoutMs / 10);
      }
    }
  }

  /**
   * Resolves when another member is the leader.
   *
   * @param to Default: the most up-to-date follower, preferably one that this member can dial.
   * @throws RaftError RAFT_NOT_LEADER, RAFT_TIMEOUT, RAFT_MEMBERS if there is no other voter, RAFT_CLOSED.
   */
  async transferLeadership(to?: RaftId, timeoutMs = 4 * this.#electionTimeoutMs): Promise<void> {
    if (this.#state === 'closed') throw closedError();
    const { role, members, id } = this.#status;
    if (role !== 'leader') throw this.#notLeader();
    const hasTarget = members.some(
      (m) => m.voter && m.id !== id && (to === undefined || m.id === to),
    );
    if (!hasTarget) throw refusalError('members_invalid', 0);
    this.#transfer(to);
    const isDone = () => this.#status.leader !== 0 && this.#status.leader !== id;
    if (!(await waitUntil(isDone, this.onStatus, timeoutMs)))
      throw timeoutError('leadership transfer', timeoutMs);
  }

  /**
   * Call this when another connection to the leader has failed. A stateful firewall keeps established connections, so
   * the leader learns that it cannot be dialled only if this member gives up its own.
   */
  retestLeaderDial(): void {
    const { leader } = this.#status;
    if (leader !== 0) this.#transport.retestDial(leader);
  }

  /** The latest status passed to `onStatus`; cheaper than `status`. */
  get current(): RaftStatus {
    return this.#status;
  }

  get appliedIndex(): LogIndex {
    return this.#applier.appliedIndex;
  }

  status(): RaftNodeStatus {
    return {
      ...this.#status,
      lastIndex: this.#core.lastIndex,
      lastTerm: this.#core.termAt(this.#core.lastIndex) ?? 0,
      appliedIndex: this.#applier.appliedIndex,
      followers: this.#core.followers(),
      peers: this.#transport.peers,
      storage: this.#config.storage.stats(),
      proposals: this.#proposals.count,
      reads: this.#reads.count,
      snapshots: {
        ...this.#snapshotter.stats(),
        sending: this.#sender.stats(),
        receiving: this.#receiver.stats(),
      },
      dropped: this.#transport.dropped,
      ignored: { ...this.#core.drops },
      stalls: this.#stalls,
    };
  }

  /** Takes over an incoming, authenticated connection. @param from Id in the peer's certificate. */
  accept(stream: Duplex, purpose: RaftPurpose, from?: RaftId): void {
    if (purpose === 'log') this.#transport.accept(stream, from);
    else this.#receiver.accept(stream, from);
  }

  /**
   * Takes a snapshot of the current state or a later one. Resolves when it is durable.
   *
   * @throws RaftError RAFT_CLOSED, or an error of the storage.
   */
  snapshot(): Promise<SnapshotMeta> {
    return this.#snapshotter.take();
  }

  /** Sends delayed entries and commit notifications immediately, because a follower is waiting to apply them. */
  announceCommit(): void {
    this.#loop.flushDeferred();
  }

  /** Retries unconnected peers immediately: addresses may have changed. */
  updateDials(): void {
    this.#transport.updateDials();
  }

  /** Transfers leadership if possible, then stops the member and closes the storage. Idempotent. */
  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    if (this.#state === 'open') {
      this.#state = 'closing';
      const untilMs = nowMs() + CLOSE_TRANSFER_MS_MAX;
      const hasConnectedVoter = this.#status.members.some(
        ({ id, voter }) => voter && this.#transport.connectedTo(id),
      );
      if (this.#status.role === 'leader' && hasConnectedVoter)
        await this.transferLeadership(undefined, CLOSE_TRANSFER_MS_MAX).catch(() => {});
      // Pending proposals are settled by what the next leader commits.
      if (this.#status.leader !== 0)
        while (this.#proposals.count > 0 && nowMs() < untilMs) await pause(5);
    }
    this.#halt(true);
    await Promise.all([this.#snapshotter.stop(), this.#receiver.stop()]);
    if (!this.#failed) await this.#config.storage.close();
  }

  #onResults(ready: RaftReady): void {
    if (ready.status !== undefined) this.#onStatus(ready.status);
    for (const outcome of ready.proposals) this.#proposals.onOutcome(outcome, this.#status.leader);
  }

  #apply(ready: RaftReady): void {
    if (ready.restore !== undefined) this.#applier.restore(ready.restore);
    this.#applier.apply(ready.committed);
    for (const { request, index } of ready.reads)
      this.#reads.onAnswer(request, index, this.#applier.appliedIndex);
    for (const to of ready.snapshots) this.#sendSnapshot(to);
    this.#reads.poll();
    this.#releaseSnapshotReceiver();
  }

  /** Allows the next snapshot once the received one is neither being stored nor restored any more. */
  #releaseSnapshotReceiver(): void {
    if (this.#snapshotWaiters.length === 0) return;
    const busy = this.#persistQueue.resetting || this.#applier.restoring;
    if (this.#state !== 'closed' && busy) return;
    for (const resolve of this.#snapshotWaiters.splice(0)) resolve();
  }

  #onStatus(status: RaftStatus): void {
    const before = this.#status;
    this.#status = status;
    if (status.members !== before.members) this.#onMembers();
    if (status.leader !== before.leader || status.term !== before.term) this.#onLeader(before);
    this.#statusChanged.emit(status);
  }

  #onLeader(before: RaftStatus): void {
    const { role, term, leader, id } = this.#status;
    if (leader !== 0) {
      this.#config.log.info({ term, leaderRaftId: leader, self: leader === id }, 'leader elected');
      this.#reads.onLeader();
    } else if (before.leader !== 0)
      this.#config.log.info({ term, lastLeader: before.leader }, 'leader lost');
    if (before.role !== 'leader' || role === 'leader') return;
    this.#sender.abort();
    clearTimeout(this.#outcomeTimer);
    // Usually the next leader settles pending proposals by what it commits. Give up if no leader is elected.
    this.#outcomeTimer = setTimeout(
      () => this.#proposals.forgetBefore(term + 1),
      4 * this.#electionTimeoutMs,
    );
  }

  #sendSnapshot(to: RaftId): void {
    const member = this.#status.members.find(({ id }) => id === to);
    if (member !== undefined) this.#sender.send(member, this.#status.term);
    else this.#loop.input({ kind: 'snapshot_sent', to, ok: false });
  }

  /** The latest snapshot, or a new one if the log does not reach back to it. */
  async #openSnapshot(): Promise<SnapshotReader> {
    const latest = await this.#config.storage.openSnapshot();
    if (latest !== undefined && this.#core.termAt(latest.meta.index) !== undefined) return latest;
    await latest?.close();
    await this.#snapshotter.take();
    const taken = await this.#config.storage.openSnapshot();
    if (taken !== undefined) return taken;
    throw new RaftError({ code: 'RAFT_SNAPSHOT_MISSING' }, 'no snapshot to send');
  }

  #onSaved(meta: SnapshotMeta): void {
    const { keepEntries = 500, storage } = this.#config;
    // A newer snapshot was received from the leader, and the core does not know of it yet: it will compact the log.
    if (meta.index > this.#applier.reportedIndex) return;
    this.#loop.input({ kind: 'compact', meta, keepEntries });
    storage.compact(Math.max(0, meta.index - keepEntries));
  }

  #onMembers(): void {
    if (this.#state === 'closed') return;
    const { id, members } = this.#status;
    this.#transport.setMembers(members);
    const isAlone = members.length === 1 && members[0]?.id === id;
    this.#loop.setTickInterval(this.#heartbeatMs * (isAlone ? ALONE_TICK_FACTOR : TICK_FACTOR));
  }

  #tick(lateMs: number): void {
    if (lateMs > STALL_LOG_MS) this.#onStall(lateMs);
    this.#transport.tick();
    this.#sender.tick();
    this.#receiver.tick();
    if (this.#status.role !== 'leader') return;
    const on = this.#config.mayRest?.() ?? false;
    if (on !== this.#mayRest) this.#loop.input({ kind: 'may_rest', on });
    this.#mayRest = on;
  }

  #onStall(stalledMs: number): void {
    if (this.#status.role !== 'leader' || this.#state !== 'open') return;
    this.#stalls++;
    this.#config.log.warn({ stalledMs: Math.round(stalledMs) }, 'event loop of the leader stalled');
    if (stalledMs > STALL_TRANSFER_MS) this.#transfer();
  }

  #transfer(to = this.#findDialledSuccessor()): void {
    this.#loop.input({ kind: 'transfer', ...withoutUndefined({ to }) });
  }

  /** Returns `undefined` if the core may choose, because this member can dial all active voters, or none. */
  #findDialledSuccessor(): RaftId | undefined {
    const { followers, peers, members } = this.status();
    const able = followers.filter(
      ({ id, active }) => active && members.some((one) => one.id === id && one.voter),
    );
    const dialled = able.filter(({ id }) => peers.some((one) => one.id === id && one.outbound));
    if (dialled.length === able.length) return undefined;
    return dialled.sort((a, b) => b.matchIndex - a.matchIndex)[0]?.id;
  }

  #notLeader(): RaftError {
    return refusalError('not_leader', this.#status.leader);
  }

  /** Stops all parts: nothing is sent, written or applied after this. */
  #halt(graceful: boolean): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#loop.stop();
    this.#persistQueue.stop();
    this.#applier.stop();
    this.#transport.stop(graceful);
    this.#sender.stop();
    void this.#receiver.stop();
    clearTimeout(this.#outcomeTimer);
    this.#proposals.close(closedError());
    this.#reads.close(closedError());
    this.#releaseSnapshotReceiver();
  }

  #fail(error: unknown): void {
    if (this.#state === 'closed') return;
    this.#failed = true;
    this.#halt(false);
    void this.#snapshotter.stop();
    this.#config.log.error({ err: error }, 'raft stopped after an unrecoverable error');
    this.#config.onFatal(toError(error));
  }
}

const tooLarge = (sizeBytes: number) =>
  new RaftError(
    { code: 'RAFT_TOO_LARGE', sizeBytes, sizeBytesMax: PROPOSAL_BYTES_MAX },
    `a change of ${sizeBytes} bytes exceeds the limit of ${PROPOSAL_BYTES_MAX} bytes`,
  );

function isRetryable(error: unknown): boolean {
  if (!(error instanceof RaftError)) return false;
  const { detail } = error;
  if (detail.code === 'RAFT_MEMBERS')
    return detail.reason === 'members_busy' || detail.reason === 'learner_behind';
  return detail.code === 'RAFT_OVERLOADED';
}
