/** A manager with the real Raft node on a disk in memory. It runs today's replica, or the frozen store of 0.9. */
import { Replica } from '../../../src/control/manager/replica.ts';
import {
  type RaftId,
  RaftNode,
  type RaftPurpose,
  refusalError,
} from '../../../src/control/raft/index.ts';
import type { Command, CommandResult } from '../../../src/control/store/index.ts';
import { formatMemberContext } from '../../../src/control/wire/member-context.ts';
import { loadFrozenStore } from '../../../src/migrate/frozen-store.ts';
import { SwarmError } from '../../../src/model/swarm-error.ts';
import { encodeCommand } from '../../compatibility/golden-log.ts';
import { nodeId, silent } from '../../control/support.ts';
import { MemoryDisk, MemoryStorage } from '../../support/memory-storage.ts';
import { Counts } from '../fleet/counts.ts';
import { type Host, LinkEnd } from '../fleet/link.ts';
import type { VirtualTime } from '../fleet/virtual-time.ts';

const frozen = loadFrozenStore();

/** The IDs of an accepted request, or the code of its refusal. */
export type Result = string;

export const describeResult = (
  result: Pick<CommandResult, 'ids'> | { readonly code: string },
): Result => ('ids' in result ? result.ids.join() : result.code);

interface Process {
  readonly raft: RaftNode;
  readonly replica?: Replica;
  readonly storage: MemoryStorage;
  readonly links: LinkEnd[];
  capture(): Iterable<Uint8Array>;
}

export class SimManager implements Host {
  readonly counts = new Counts();
  readonly disk = new MemoryDisk();
  readonly raftId: RaftId;
  /** Errors that have stopped this manager. */
  readonly fatal: string[] = [];
  side = 0;
  isUpgraded: boolean;
  process: Process | undefined;
  /** Called after each event of this manager. */
  afterEvent = () => {};
  readonly #time: VirtualTime;
  readonly #all: readonly SimManager[];

  constructor(time: VirtualTime, number: number, all: readonly SimManager[], isUpgraded: boolean) {
    this.raftId = number as RaftId;
    this.isUpgraded = isUpgraded;
    this.#time = time;
    this.#all = all;
    const members = [1, 2, 3].map((id) => ({
      id: id as RaftId,
      voter: true,
      context: formatMemberContext({ nodeId: nodeId(id), address: `10.0.0.${id}:2377` }),
    }));
    this.disk.base = { index: 0, term: 0, members };
  }

  onEvent(): () => void {
    return () => this.afterEvent();
  }

  get isLeader(): boolean {
    return this.process?.raft.current.role === 'leader';
  }

  /** Raft refuses the next entry, as in an overload, and reports that only after it may have taken later ones. */
  refuseNextEntry(): void {
    const { raft, replica } = this.process ?? {};
    if (raft === undefined || replica === undefined) return;
    raft.propose = () => {
      Reflect.deleteProperty(raft, 'propose');
      return new Promise((_, reject) =>
        this.#time.after(100, this, () => reject(refusalError('overloaded', 0))),
      );
    };
  }

  /** Takes effect in an event of its own, so that the timers belong to this manager. */
  start(): void {
    this.#time.after(0, this, () => void this.#open());
  }

  /** Loses what is not durable. The abandoned process can neither write nor send. */
  crash(): void {
    const { process } = this;
    this.process = undefined;
    process?.storage.crash();
    if (process !== undefined) process.storage.write = () => {};
    for (const link of process?.links ?? []) link.destroy();
    process?.replica?.migration.close();
  }

  /** Rejects if the outcome is unknown, or the request was not taken. */
  async propose(dedupe: string, command: Command): Promise<Result> {
    const { process } = this;
    if (process === undefined) throw new Error('the manager is down');
    if (process.replica === undefined) {
      const [result] = (await process.raft.propose(encodeCommand(dedupe, command))) as [
        CommandResult,
      ];
      return describeResult(result);
    }
    return process.replica.propose({ dedupe, command }).then(describeResult, (error) => {
      if (error instanceof SwarmError) return error.code;
      throw error;
    });
  }

  async #open(): Promise<void> {
    if (this.process !== undefined) return;
    const storage = new MemoryStorage(this.disk);
    const links: LinkEnd[] = [];
    const onFatal = ({ message }: Error) => {
      if (this.process?.storage !== storage) return;
      this.fatal.push(message);
      this.crash();
    };
    const dial = async (id: RaftId, purpose: RaftPurpose) => {
      if (this.process?.storage !== storage) throw new Error('the process has ended');
      return this.#dial(this.#all[id - 1]!, purpose);
    };
    const common = { storage, log: silent, onFatal };
    if (this.isUpgraded) {
      const replica = await Replica.open({
        ...common,
        raftId: this.raftId,
        dial: (_node, _address, purpose, _signal, id) => dial(id, purpose),
      });
      this.process = {
        raft: replica.raft,
        replica,
        storage,
        links,
        capture: () => replica.store.capture(),
      };
      return;
    }
    const machine = new frozen.StoreMachine({ onFatal });
    const raft = await RaftNode.open({
      ...common,
      id: this.raftId,
      machine,
      dial: ({ id }, purpose) => dial(id, purpose),
    });
    this.process = { raft, storage, links, capture: () => machine.capture() };
  }

  /** As `ManagerGroup` does, each end asks its migration about a connection with an older manager. */
  #dial(peer: SimManager, purpose: RaftPurpose): LinkEnd {
    const [own, other] = [this.process!, peer.process];
    if (other === undefined || peer.side !== this.side) throw new Error('no answer');
    const [near, far] = LinkEnd.pair(this.#time, this, peer);
    own.links.push(near);
    other.links.push(far);
    const admits = ({ replica }: Process, link: LinkEnd, id: RaftId) =>
      (own.replica && other.replica) || (replica?.migration.admit(link, id) ?? true);
    if (!admits(own, near, peer.raftId)) throw new Error('an older release');
    this.#time.after(0, peer, () => {
      if (peer.process === other && admits(other, far, this.raftId))
        other.raft.accept(far, purpose, this.raftId);
      else far.destroy();
    });
    return near;
  }
}
