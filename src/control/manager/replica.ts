import type { Duplex } from 'node:stream';
import { assert } from '../../base/assert.ts';
import { Emitter } from '../../base/emitter.ts';
import { newId } from '../../base/io/ids.ts';
import { waitUntil } from '../../base/io/wait-until.ts';
import type { Logger } from '../../base/logger.ts';
import { levelOf, RAFT_REST_LEVEL } from '../../model/feature-level.ts';
import { RECORD_MESSAGE, toLogFields } from '../../model/history.ts';
import { SwarmError } from '../../model/swarm-error.ts';
import type { NodeId } from '../../model/swarm-model.ts';
import {
  type Member,
  RaftNode,
  type RaftNodeStatus,
  type RaftPurpose,
  type RaftStatus,
  type RaftStorage,
} from '../raft/index.ts';
import {
  type BatchItem,
  type Command,
  type CommandResult,
  encodeBatch,
  levelRefusal,
  ONLY_ROW,
  type ReadonlyState,
  type StateSnapshot,
  StoreMachine,
} from '../store/index.ts';
import { parseMemberContext } from '../wire/member-context.ts';

/** Commands per log entry. */
const BATCH_COMMANDS_MAX = 256;
/** JSON characters per log entry, approximately. A larger command gets its own entry. */
const BATCH_CHARS_MAX = 256 * 1024;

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
  ) => Promise<Duplex>;
  readonly onFatal: (error: Error) => void;
  /** Called with the state at a `state_check`, and the index of its log entry. */
  readonly onCheck?: (index: number, state: StateSnapshot) => void;
}

export interface AppliedCommand {
  readonly id: string;
  readonly ids: readonly string[];
  /** Index of the log entry. */
  readonly index: number;
}

interface Waiting {
  readonly item: BatchItem<Command>;
  readonly resolve: (applied: AppliedCommand) => void;
  readonly reject: (error: unknown) => void;
}

interface EntryResult {
  readonly index: number;
  readonly results: readonly (CommandResult | SwarmError)[];
}

type Events = Record<'applied' | 'restored', Emitter>;

/** This manager's replica of the cluster's state: the store as raft's state machine. */
export class Replica {
  /** New at each start. A replica logs only the commands that carry its id, and so none at a replay. */
  readonly id: string;
  readonly store: Omit<StoreMachine, 'apply' | 'applied' | 'restore'>;
  readonly raft: RaftNode;
  readonly onStatus: RaftNode['onStatus'];
  /** Called after the state was replaced by a snapshot. `watch` listeners receive the differences, too. */
  readonly onRestored: Emitter['on'];
  readonly #applied: Emitter;
  readonly #waiting: Waiting[] = [];
  #isClosed = false;

  private constructor(id: string, store: StoreMachine, raft: RaftNode, events: Events) {
    this.id = id;
    this.store = store;
    this.raft = raft;
    this.onStatus = raft.onStatus;
    this.onRestored = events.restored.on;
    this.#applied = events.applied;
  }

  /** @throws RaftError, RaftStorageError or ControlError if the files are damaged or unsupported. */
  static async open(config: ReplicaConfig): Promise<Replica> {
    const { log, onFatal } = config;
    const id = newId<string>().slice(0, 8);
    const machine = new StoreMachine({
      onFatal,
      onRecord: (entry, { proposer }) => {
        if (proposer === id) log.info(toLogFields(entry), RECORD_MESSAGE);
      },
      onCheck: (index, state) => config.onCheck?.(index, state),
      onFault: (error, command) =>
        log.error(
          { err: error, command: command.kind },
          'command failed because of a bug: refused',
        ),
    });
    const events: Events = { applied: new Emitter(), restored: new Emitter() };
    const raft = await RaftNode.open({
      id: config.raftId as Member['id'],
      storage: config.storage,
      snapshotEntries: () => machine.state.row('cluster', ONLY_ROW)?.spec.raft.snapshotInterval,
      mayRest: () => levelOf(machine.state.row('cluster', ONLY_ROW)) >= RAFT_REST_LEVEL,
      machine: {
        apply: ({ index, data }): EntryResult => ({
          index,
          results: machine.apply({ index, data }),
        }),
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
        return config.dial(context.nodeId, context.address, purpose, signal);
      },
      onFatal,
    });
    return new Replica(id, machine, raft, events);
  }

  get state(): ReadonlyState {
    return this.store.state;
  }

  /** Role, leader and members; cheap enough for every command. */
  get current(): RaftStatus {
    return this.raft.current;
  }

  get status(): RaftNodeStatus {
    return this.raft.status();
  }

  /**
   * Proposes to the local raft node, which must be the leader. Commands of the same event loop turn share a
   * log entry.
   * @throws RaftError as `RaftNode.propose`; SwarmError the store's refusal.
   */
  propose({ dedupe, command }: BatchItem<Command>): Promise<AppliedCommand> {
    const item = { dedupe, command: { proposer: this.id, ...command } };
    const refusal = levelRefusal(this.state, item.command);
    if (refusal !== undefined) return Promise.reject(refusal);
    return new Promise((resolve, reject) => {
      this.#waiting.push({ item, resolve, reject });
      if (this.#waiting.length === 1) queueMicrotask(() => this.#flush());
    });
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
    await this.raft.close();
    this.#isClosed = true;
    this.#applied.emit();
  }

  #flush(): void {
    let batch: Waiting[] = [];
    let chars = 0;
    for (const one of this.#waiting.splice(0)) {
      const size = sizeOf(one.item.command);
      if (
        batch.length >= BATCH_COMMANDS_MAX ||
        (batch.length > 0 && chars + size > BATCH_CHARS_MAX)
      ) {
        void this.#send(batch);
        batch = [];
        chars = 0;
      }
      batch.push(one);
      chars += size;
    }
    if (batch.length > 0) void this.#send(batch);
  }

  async #send(batch: readonly Waiting[]): Promise<void> {
    try {
      const entry = (await this.raft.propose(encodeBatch(batch.map(({ item }) => item)))) as
        | EntryResult
        | undefined;
      assert(entry?.results.length === batch.length, 'one result per command');
      for (const [i, { resolve, reject }] of batch.entries()) {
        const result = entry.results[i];
        if (result === undefined || result instanceof SwarmError) reject(result);
        else resolve({ ...result, index: entry.index });
      }
    } catch (error) {
      for (const { reject } of batch) reject(error);
    }
  }
}

/** Estimate: only `data` can be large. */
function sizeOf(command: Command): number {
  if (command.kind === 'transaction') return BATCH_CHARS_MAX;
  return 'data' in command && typeof command.data === 'string' ? command.data.length : 512;
}
