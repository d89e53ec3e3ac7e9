import type { Duplex } from 'node:stream';
import type {
  LogIndex,
  Member,
  RaftId,
  SnapshotMeta,
} from '../../../../src/control/raft/core/types.ts';
import type { StateMachine } from '../../../../src/control/raft/io/applier.ts';
import { RaftNode } from '../../../../src/control/raft/io/raft-node.ts';
import type {
  RaftNodeConfig,
  RaftPurpose,
} from '../../../../src/control/raft/io/raft-node-config.ts';
import { MemoryDisk, MemoryStorage } from '../../../support/memory-storage.ts';
import { until, type Wait } from '../../../support/until.ts';
import { Pipe } from './pipe.ts';

export const idOf = (n: number): RaftId => n as RaftId;

const quiet = () => {};
export const silentLog = { debug: quiet, info: quiet, warn: quiet, error: quiet };

export const RAFT_WAIT: Wait = { timeoutMs: 10_000, pollMs: 2 };

/** One turn of the event loop. */
async function turns(count: number): Promise<void> {
  for (let turn = 0; turn < count; turn++) await new Promise((resolve) => setImmediate(resolve));
}

/** Records all commands in order. */
export class ListMachine implements StateMachine {
  commands: string[] = [];
  appliedIndex: LogIndex = 0;
  restores = 0;

  apply({ index, data }: { readonly index: LogIndex; readonly data: Uint8Array }): string {
    if (index <= this.appliedIndex) throw new Error(`index ${index} applied twice`);
    this.appliedIndex = index;
    this.commands.push(Buffer.from(data).toString());
    return `${index}`;
  }

  applied(index: LogIndex): void {
    this.appliedIndex = index;
  }

  *capture(): Iterable<Uint8Array> {
    const { commands } = this;
    const count = commands.length;
    for (let at = 0; at < count; at += 100)
      yield Buffer.from(
        commands
          .slice(at, Math.min(at + 100, count))
          .map((command) => `${command}\n`)
          .join(''),
      );
  }

  restore(data: Uint8Array, meta: SnapshotMeta): void {
    this.commands = Buffer.from(data).toString().split('\n').slice(0, -1);
    this.appliedIndex = meta.index;
    this.restores++;
  }
}

/** A member that can be stopped and restarted; its storage is kept. */
export class Host {
  readonly id: RaftId;
  readonly disk = new MemoryDisk();
  machine = new ListMachine();
  storage: MemoryStorage | undefined;
  node: RaftNode | undefined;
  fatal: Error | undefined;
  /** Whether the process of the current node runs. A killed one sends and receives nothing. */
  life = { alive: false };

  constructor(id: RaftId) {
    this.id = id;
  }

  get running(): RaftNode {
    if (this.node === undefined) throw new Error(`member ${this.id} is down`);
    return this.node;
  }
}

interface Line {
  readonly from: RaftId;
  readonly to: RaftId;
  readonly purpose: RaftPurpose;
  readonly pipe: Pipe;
}

/** Members in one process, connected by pipes in memory. */
export class Cluster {
  readonly hosts = new Map<RaftId, Host>();
  readonly #options: Partial<RaftNodeConfig>;
  #lines: Line[] = [];
  /** Pairs `from-to` between which packets are lost. */
  readonly #parted = new Set<string>();
  dials = 0;
  /** Nodes whose process was killed. Their code still runs. */
  readonly #ghosts: Promise<void>[] = [];
  /** Called for each new connection. */
  onLine: ((line: Line) => void) | undefined;

  constructor(options: Partial<RaftNodeConfig> = {}) {
    // Long enough for a busy machine: all members share one thread.
    this.#options = { electionTimeoutMs: 500, heartbeatMs: 50, mayRest: () => true, ...options };
  }

  /** Starts a group. Member 1 is created alone, so it becomes leader without an election. */
  async bootstrap(...ids: number[]): Promise<void> {
    const [first = 1, ...rest] = ids;
    const founder = { id: idOf(first), voter: true, context: `host-${first}` };
    this.host(first).disk.base = { index: 0, term: 0, members: [founder] };
    const node = await this.start(first);
    await this.leader();
    await Promise.all(rest.map((id) => this.start(id)));
    for (const id of rest) await node.addVoter(idOf(id), `host-${id}`);
    await until('all members are connected', RAFT_WAIT, () =>
      this.up.every(({ running }) => {
        const { leader, members, peers } = running.status();
        const connected = peers.filter((peer) => peer.connected).length;
        return leader === first && members.length === ids.length && connected === rest.length;
      }),
    );
  }

  host(id: number): Host {
    const known = this.hosts.get(idOf(id));
    if (known !== undefined) return known;
    const host = new Host(idOf(id));
    this.hosts.set(host.id, host);
    return host;
  }

  async start(id: number): Promise<RaftNode> {
    const host = this.host(id);
    const storage = new MemoryStorage(host.disk);
    host.storage = storage;
    host.machine = new ListMachine();
    host.fatal = undefined;
    const life = { alive: true };
    host.life = life;
    host.node = await RaftNode.open({
      id: host.id,
      storage,
      machine: host.machine,
      log: silentLog,
      dial: (member, purpose, signal) => this.#dial(host, life, member, purpose, signal),
      onFatal: (error) => {
        host.fatal = error;
      },
      ...this.#options,
    });
    return host.node;
  }

  /** Like `kill -9`: only flushed writes survive. */
  kill(id: number): void {
    const host = this.host(id);
    const { node } = host;
    host.storage?.crash();
    host.life.alive = false;
    host.node = undefined;
    for (const { from, to, pipe } of this.#lines)
      if (from === host.id || to === host.id) pipe.cut();
    // Wait until it is disconnected: otherwise it would try to transfer leadership first.
    if (node !== undefined) this.#ghosts.push(turns(3).then(() => node.close()));
  }

  async close(id: number): Promise<void> {
    const host = this.host(id);
    const { node } = host;
    await node?.close();
    host.node = undefined;
  }

  /** Stops the members without an orderly shutdown. */
  async closeAll(): Promise<void> {
    for (const host of this.hosts.values()) host.life.alive = false;
    for (const { pipe } of this.#lines) pipe.cut();
    // Connections close in a later turn. Without connected voters, a leader closes without a transfer.
    await turns(3);
    await Promise.all(
      [...this.hosts.values()].map(async (host) => {
        host.life.alive = false;
        await host.node?.close().catch(() => {});
      }),
    );
    await Promise.allSettled(this.#ghosts);
    for (const { pipe } of this.#lines) pipe.cut();
  }

  /** Blocks or restores the path between two members. */
  part(a: number, b: number, parted = true): void {
    for (const [from, to] of [
      [a, b],
      [b, a],
    ] as const) {
      const key = `${from}-${to}`;
      if (parted) this.#parted.add(key);
      else this.#parted.delete(key);
      for (const pipe of this.lines(from, to)) {
        // Lost data stays lost: TCP would resume the stream much later.
        if (parted) pipe.mode = 'lost';
      }
    }
  }

  /** Open pipes dialled by `from` to `to`. */
  lines(from: number, to: number, purpose?: RaftPurpose): Pipe[] {
    return this.#lines
      .filter((line) => line.from === from && line.to === to)
      .filter((line) => purpose === undefined || line.purpose === purpose)
      .map(({ pipe }) => pipe)
      .filter((pipe) => pipe.alive);
  }

  get up(): Host[] {
    return [...this.hosts.values()].filter(({ node }) => node !== undefined);
  }

  /** The leader, according to a majority of the running members, once it accepts proposals. */
  async leader(withinMs = 10_000, except?: RaftId): Promise<Host> {
    return await until('a leader is elected', { ...RAFT_WAIT, timeoutMs: withinMs }, () =>
      this.up.find(({ id, node }) => {
        const status = node?.status();
        return id !== except && status?.role === 'leader' && status.leaderReady;
      }),
    );
  }

  /** Waits until all running members have applied the same commands. */
  async settled(withinMs = 10_000): Promise<void> {
    await until('all members have the same state', { ...RAFT_WAIT, timeoutMs: withinMs }, () => {
      const indexes = this.up.map(({ node }) => node?.status().appliedIndex ?? -1);
      const commits = this.up.map(({ node }) => node?.status().commitIndex ?? -2);
      return new Set([...indexes, ...commits]).size === 1;
    });
  }

  async #dial(
    host: Host,
    life: { readonly alive: boolean },
    member: Member,
    purpose: RaftPurpose,
    signal: AbortSignal,
  ): Promise<Duplex> {
    this.dials++;
    await new Promise((resolve) => setImmediate(resolve));
    if (this.#parted.has(`${host.id}-${member.id}`))
      await new Promise((_, reject) =>
        signal.addEventListener('abort', () => reject(new Error('cancelled'))),
      );
    const target = this.hosts.get(member.id);
    if (target?.node === undefined || !target.life.alive || !life.alive)
      throw Object.assign(new Error('refused'), { code: 'ECONNREFUSED' });
    const pipe = new Pipe();
    const line = { from: host.id, to: member.id, purpose, pipe };
    this.#lines = [...this.#lines.filter((known) => known.pipe.alive), line];
    this.onLine?.(line);
    target.node.accept(pipe.b, purpose, host.id);
    return pipe.a;
  }
}
