/**
 * Three managers under faults, and clients that retry each request until they have its result.
 *
 * The store lists the requests' outcomes in the order in which they took effect. The checker applies the commands in that
 * order to a plain state. Every client must have got that result, and every manager must have those rows.
 */
import assert from 'node:assert/strict';
import crypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import { mock } from 'node:test';
import { Prng } from '../../../src/base/prng.ts';
import { apply } from '../../../src/control/store/core/decide.ts';
import { State } from '../../../src/control/store/core/state.ts';
import { type Command, decodeImage, type StoreImage } from '../../../src/control/store/index.ts';
import { convertSnapshot } from '../../../src/migrate/store-snapshot.ts';
import type { SwarmError } from '../../../src/model/swarm-error.ts';
import { configId } from '../../control/store/core/commands.ts';
import { bytesOf } from '../../control/store/core/local-store.ts';
import { clusterCreate } from '../../control/support.ts';
import { VirtualTime } from '../fleet/virtual-time.ts';
import { describeResult, type Result, SimManager } from './manager.ts';

const ATTEMPT_MS = 1_500;
const NAMES = 6;

interface Call {
  readonly command: Command;
  readonly startMs: number;
  end?: { readonly atMs: number; readonly result: Result };
}

export class StoreWorld implements Disposable {
  readonly time = new VirtualTime();
  readonly managers: SimManager[] = [];
  readonly calls = new Map<string, Call>();
  readonly prng: Prng;
  /** Attempts that ended without a result. */
  retries = 0;
  #initial!: StoreImage;
  #clients = 0;
  #isStopping = false;

  constructor(seed: number, { isUpgraded }: { readonly isUpgraded: boolean }) {
    this.prng = new Prng(seed);
    // Raft seeds its election timeouts from this.
    const random = new Prng(seed + 1);
    mock.method(crypto, 'randomInt', () => random.nextUint32());
    syncBuiltinESMExports();
    for (const number of [1, 2, 3]) {
      const manager = new SimManager(this.time, number, this.managers, isUpgraded);
      manager.disk.flushMs = 1 + this.prng.nextBelow(30);
      this.managers.push(manager);
    }
  }

  [Symbol.dispose](): void {
    this.time.close();
    mock.reset();
    syncBuiltinESMExports();
  }

  get leader(): SimManager | undefined {
    return this.managers.find(({ isLeader }) => isLeader);
  }

  /** Creates the swarm, and starts the clients. */
  async begin(clients: number): Promise<void> {
    for (const manager of this.managers) manager.start();
    const raise = this.managers[0]?.isUpgraded ? [] : [{ kind: 'cluster_level', level: 12 }];
    const first = {
      kind: 'transaction',
      commands: [clusterCreate(), ...raise],
      atMs: 1,
    } as Command;
    let isCreated = false;
    void this.#retry('first', first).then(() => {
      isCreated = true;
    });
    await this.until('the swarm exists', () => isCreated);
    this.#initial = decodeImage(convertSnapshot(bytesOf(this.leader!.process!)));
    for (let client = 0; client < clients; client++) void this.#runClient();
  }

  async until(what: string, isDone: () => boolean): Promise<void> {
    assert.ok(!Number.isNaN(await this.time.run(60_000, isDone)), `timed out: ${what}`);
  }

  /** Injects one fault, mostly into the leader, and heals it. */
  async injectFault(): Promise<void> {
    const { prng, time, managers } = this;
    const victim = (prng.chance(0.7) && this.leader) || managers[prng.nextBelow(3)]!;
    const kind = prng.nextBelow(6);
    if (kind === 0) victim.side = 1;
    else if (kind === 1) victim.crash();
    else if (kind === 2) victim.disk.full = true;
    else if (kind === 3) void victim.process?.raft.transferLeadership().catch(() => {});
    else if (kind === 4) victim.refuseNextEntry();
    else void victim.process?.raft.snapshot().catch(() => {});
    await time.advance(prng.nextBelow(2_500));
    victim.side = 0;
    victim.disk.full = false;
    victim.start();
    await time.advance(prng.nextBelow(800));
  }

  /** Lets the clients finish, and checks their results and the managers' states. */
  async check(): Promise<void> {
    this.#isStopping = true;
    await this.until('every request has a result', () => this.#clients === 0);
    const isCurrent = ({ process }: SimManager) =>
      process?.replica?.store.format === 'current' &&
      process.raft.appliedIndex === this.leader?.process?.raft.status().lastIndex;
    await this.until('the managers agree', () => this.managers.every(isCurrent));
    const [first, ...others] = this.managers.map(({ process }) => `${bytesOf(process!)}`);
    for (const other of others) assert.ok(other === first, 'the snapshots are equal');

    const { state, outcomes } = decodeImage(Buffer.from(first!));
    const expected = State.restore(this.#initial.state);
    const order = outcomes.slice(1).map(([dedupe]) => this.calls.get(dedupe)!);
    assert.equal(order.length, this.calls.size, 'every request has taken effect');
    let latestStartMs = 0;
    for (const { command, startMs, end } of order) {
      assert.equal(end?.result, applySequentially(expected, command));
      assert.ok(
        end.atMs >= latestStartMs,
        'no request precedes one that had ended before it began',
      );
      latestStartMs = Math.max(latestStartMs, startMs);
    }
    assert.equal(state.version, expected.version);
    assert.deepEqual(new Map(state.rows.config), new Map(expected.snapshot().rows.config));
  }

  async #runClient(): Promise<void> {
    this.#clients++;
    while (!this.#isStopping) {
      const dedupe = `r${this.calls.size}`;
      const call: Call = { command: this.#chooseCommand(), startMs: this.time.nowMs };
      this.calls.set(dedupe, call);
      const result = await this.#retry(dedupe, call.command);
      call.end = { atMs: this.time.nowMs, result };
      await this.#sleep(this.prng.nextBelow(100));
    }
    this.#clients--;
  }

  /** The commands compete for a few names and versions, so that most results depend on the ones before. */
  #chooseCommand(): Command {
    const { prng } = this;
    const atMs = Date.now();
    const create = (n: number, data = 'eA==') => ({
      kind: 'config_create' as const,
      id: configId(this.calls.size * 2 + n),
      spec: { name: `c${prng.nextBelow(NAMES)}`, labels: {} },
      data,
    });
    const seen = [...(this.leader?.process?.replica?.state.rows('config') ?? [])];
    const { id = configId(2 * prng.nextBelow(this.calls.size + 1)), version = 1 } =
      seen[prng.nextBelow(NAMES)] ?? {};
    const choice = prng.nextBelow(40);
    if (choice === 0)
      return {
        kind: 'transaction',
        commands: [0, 1].map((n) => create(n, 'eHh4'.repeat(50_000))),
        atMs,
      };
    if (choice < 14) return { ...create(0), atMs };
    if (choice < 26) return { kind: 'config_remove', id, atMs };
    return { kind: 'config_update', id, version, labels: { n: `${this.calls.size}` }, atMs };
  }

  /** Prefers any manager that takes itself for the leader, also one that has been replaced. */
  async #retry(dedupe: string, command: Command): Promise<Result> {
    for (; ; this.retries++) {
      const leaders = this.managers.filter(({ isLeader }) => isLeader);
      const target = leaders[this.prng.nextBelow(Math.max(1, leaders.length))];
      const process = target?.process;
      const attempt = target?.propose(dedupe, command).catch(() => undefined);
      // Some clients give up so early that their retry meets the uncommitted original.
      const result = await Promise.race([
        attempt,
        this.#sleep(this.prng.chance(0.1) ? 1 : ATTEMPT_MS),
      ]);
      if (result && target?.process === process) return result;
      await this.#sleep(this.prng.nextBelow(50));
    }
  }

  #sleep(ms: number): Promise<undefined> {
    return new Promise((resolve) => this.time.after(ms, {}, () => resolve(undefined)));
  }
}

function applySequentially(state: State, command: Command): Result {
  try {
    return describeResult({ ids: apply(state, command).map(({ id }) => id) });
  } catch (error) {
    return (error as SwarmError).code;
  }
}
