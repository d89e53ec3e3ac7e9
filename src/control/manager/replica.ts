import type { Duplex } from 'node:stream';
import { Emitter } from '../../base/emitter.ts';
import { newId } from '../../base/io/ids.ts';
import { waitUntil } from '../../base/io/wait-until.ts';
import type { Logger } from '../../base/logger.ts';
import { MigratingStore } from '../../migrate/store.ts';
import { StoreMigration } from '../../migrate/store-migration.ts';
import { RECORD_MESSAGE, toLogFields } from '../../model/history.ts';
import type { NodeId } from '../../model/swarm-model.ts';
import {
  type Member,
  type RaftId,
  RaftNode,
  type RaftNodeStatus,
  type RaftPurpose,
  type RaftStatus,
  type RaftStorage,
} from '../raft/index.ts';
import {
  type Command,
  ONLY_ROW,
  type ReadonlyState,
  type StateSnapshot,
  type StoreChange,
  type StoreRequest,
} from '../store/index.ts';
import { parseMemberContext } from '../wire/member-context.ts';
import { type AppliedCommand, type EntryResult, ProposalQueue } from './proposal-queue.ts';

export interface ReplicaConfig {
  readonly raftId: number;
  readonly storage: RaftStorage;
  readonly log: Logger;
  /** Opens a connection to another manager and verifies its node id. */
  readonly dial: (
    nodeId: NodeId,
    address: string,
    purpose: RaftPurpose,
    signal: AbortSignal,
    raftId: RaftId,
  ) => Promise<Duplex>;
  readonly onFatal: (error: Error) => void;
  /** Called with the state at a `state_check`, and the index of its log entry. */
  readonly onCheck?: (index: number, state: StateSnapshot) => void;
}

type Events = Record<'applied' | 'restored' | 'migrated', Emitter>;

/** This manager's replica of the cluster's state: the store as raft's state machine. */
export class Replica {
  /** New at each start. A replica logs only the commands that carry its id, and so none at a replay. */
  readonly id: string;
  readonly store: Omit<MigratingStore, 'apply' | 'applied' | 'restore' | 'expect'>;
  readonly raft: RaftNode;
  readonly migration: StoreMigration;
  /** Called after each change of `current`. */
  readonly onStatus: RaftNode['onStatus'];
  /** Called after the state was replaced by a snapshot. `watch` listeners receive the differences, too. */
  readonly onRestored: Emitter['on'];
  readonly #applied: Emitter;
  readonly #proposals: ProposalQueue;
  #isClosed = false;

  private constructor(
    id: string,
    store: MigratingStore,
    raft: RaftNode,
    events: Events,
    log: Logger,
  ) {
    this.id = id;
    this.store = store;
    this.raft = raft;
    this.migration = new StoreMigration(store, raft, log);
    this.#proposals = new ProposalQueue(store, raft, log);
    const status = new Emitter<[RaftStatus]>();
    raft.onStatus(() => status.emit(this.current));
    events.restored.on(() => queueMicrotask(() => status.emit(this.current)));
    this.onStatus = status.on;
    this.onRestored = events.restored.on;
    this.#applied = events.applied;
    events.applied.on(() => {
      this.migration.check();
      this.#proposals.wake();
    });
    events.migrated.on(() => {
      log.info({}, 'store migrated');
      events.restored.emit();
      // Best effort: without a snapshot, the next start migrates again.
      raft
        .snapshot()
        .catch(
          (err: unknown) => this.#isClosed || log.warn({ err }, 'snapshot not taken, will retry'),
        );
    });
  }

  /** @throws RaftError, RaftStorageError or ControlError if the files are damaged or unsupported. */
  static async open(config: ReplicaConfig): Promise<Replica> {
    const { log, onFatal } = config;
    const id = newId<string>().slice(0, 8);
    const events: Events = {
      applied: new Emitter(),
      restored: new Emitter(),
      migrated: new Emitter(),
    };
    const machine = new MigratingStore({
      onFatal,
      onRecord: (entry, proposer) => {
        if (proposer === id) log.info(toLogFields(entry), RECORD_MESSAGE);
      },
      onCheck: (index, state) => config.onCheck?.(index, state),
      // Deferred until Raft counts the entry as applied.
      onMigrated: () => queueMicrotask(() => events.migrated.emit()),
    });
    const raft = await RaftNode.open({
      id: config.raftId as Member['id'],
      storage: config.storage,
      snapshotEntries: () => machine.state.row('cluster', ONLY_ROW)?.spec.raft.snapshotInterval,
      mayRest: () => !machine.needsMigration,
      machine: {
        apply: (entry): EntryResult => ({ index: entry.index, isApplied: machine.apply(entry) }),
        // The applier calls this after a restore too.
        applied: () => {
          machine.applied();
          events.applied.emit();
        },
        capture: () => machine.capture(),
        restore: (data) => {
          machine.restore(data);
          events.restored.emit();
        },
      },
      log,
      dial: (member, purpose, signal) => {
        const context = parseMemberContext(member.context);
        if (context === undefined)
          return Promise.reject(new Error(`the address of manager ${member.id} is unknown`));
        return config.dial(context.nodeId, context.address, purpose, signal, member.id);
      },
      onFatal,
    });
    return new Replica(id, machine, raft, events, log);
  }

  get state(): ReadonlyState {
    return this.store.state;
  }

  /** Role, leader and members; cheap enough for every command. A leader is not ready before the store is migrated. */
  get current(): RaftStatus {
    const { current } = this.raft;
    return this.store.needsMigration ? { ...current, leaderReady: false } : current;
  }

  get status(): RaftNodeStatus {
    return { ...this.raft.status(), ...this.current };
  }

  /**
   * Decides a command and commits its changes. This manager must be the leader.
   * @throws RaftError as `RaftNode.propose`; SwarmError the store's refusal.
   */
  propose({ dedupe, command }: StoreRequest): Promise<AppliedCommand> {
    return this.#proposals.add(dedupe, { proposer: this.id, ...command });
  }

  /** Decides a command as `propose` does, but only returns its changes. @throws As `propose`. */
  evaluate(command: Command): Promise<StoreChange[]> {
    return this.#proposals.evaluate(command);
  }

  /** Resolves to true when the local state includes everything committed before the call, and to false without a quorum. */
  catchUp(): Promise<boolean> {
    return this.raft.read().then(
      () => true,
      () => false,
    );
  }

  /** Resolves when the local state includes entry `index`, or when `signal` aborts. */
  async waitApplied(index: number, signal: AbortSignal): Promise<void> {
    const isDone = () => this.#isClosed || this.raft.appliedIndex >= index;
    await waitUntil(isDone, this.#applied.on, signal);
  }

  async close(): Promise<void> {
    this.migration.close();
    this.#proposals.close();
    await this.raft.close();
    this.#isClosed = true;
    this.#applied.emit();
  }
}
