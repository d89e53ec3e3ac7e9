import crypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import { Prng } from '../../../../src/base/prng.ts';
import type { CommandBody } from '../../../../src/control/store/core/command.ts';
import { PROTOCOL_VERSION } from '../../../../src/model/protocol-version.ts';
import type { NetworkId, NodeId } from '../../../../src/model/swarm-model.ts';
import { UNTRUSTED_MARK } from '../../../../src/model/untrusted.ts';
import { clusterCreate, networkSpec, node, REGISTRATION } from '../../../control/support.ts';
import { addressOf, idOf } from '../../fleet/counts.ts';
import { VirtualTime } from '../../fleet/virtual-time.ts';
import { SimManager } from './manager.ts';
import { type Block, OneWayNetwork } from './network.ts';
import { SimWorker } from './worker.ts';

export interface WorldOptions {
  readonly seed?: number;
  readonly managers?: number;
  readonly workers?: number;
  readonly hasWatch?: boolean;
  /** Indices of hosts. Managers come first, and manager 0 leads at the start. */
  readonly untrusted?: readonly number[];
  /** The index of a host that is stored with the previous release. */
  readonly previous?: number;
}

/** Managers and workers on virtual time, in a network where a host may dial another but not be dialled by it. */
export class ReachabilityWorld {
  readonly time = new VirtualTime();
  readonly network = new OneWayNetwork();
  readonly managers: SimManager[] = [];
  readonly workers: SimWorker[] = [];
  /** Elections that were won since the start. */
  leaderChanges = 0;
  #networks = 0;

  static async run<T>(options: WorldOptions, work: (world: ReachabilityWorld) => Promise<T>) {
    // Raft seeds its election timers from this function.
    const { randomInt } = crypto;
    const prng = new Prng(options.seed ?? 1);
    Object.assign(crypto, { randomInt: () => prng.nextUint32() });
    syncBuiltinESMExports();
    const world = new ReachabilityWorld();
    try {
      await world.#open(options);
      return await work(world);
    } finally {
      world.time.close();
      Object.assign(crypto, { randomInt });
      syncBuiltinESMExports();
    }
  }

  get leader(): number | undefined {
    return this.managers.find(({ isLeader }) => isLeader)?.index;
  }

  /** Blocks the dials of these hosts to one; of all other managers by default. */
  block(
    to: number,
    block: Block | undefined,
    from = this.managers.map(({ index }) => index),
  ): void {
    for (const one of from) if (one !== to) this.network.set(one, to, block);
  }

  async makeLeader(index: number): Promise<void> {
    const from = this.managers[this.leader ?? index]!;
    if (from.index !== index)
      await this.#settle(from.replica.raft.transferLeadership(this.managers[index]!.raftId));
    await this.time.run(5_000, () => this.leader === index);
  }

  /** Creates a network through each manager. Resolves to the names of those that were accepted, by manager. */
  async changeEverywhere(): Promise<Map<number, string>> {
    const accepted = new Map<number, string>();
    const changes = this.managers.map(async (manager) => {
      const id = idOf('w', this.#networks++) as NetworkId;
      await manager.propose({ kind: 'network_create', id, spec: networkSpec(`net${id}`) });
      accepted.set(manager.index, `net${id}`);
    });
    await this.#settle(Promise.allSettled(changes));
    return accepted;
  }

  async #open(options: WorldOptions) {
    const { managers = 3, workers = 0, hasWatch = true, untrusted = [], previous } = options;
    for (let i = 0; i < managers; i++)
      this.managers.push(new SimManager(this.network, i, this.managers, hasWatch));
    await this.#settle(Promise.all(this.managers.map((one) => one.open())));
    await this.time.run(10_000, () => this.leader !== undefined);
    await this.makeLeader(0);
    const commands: CommandBody[] = [clusterCreate()];
    for (let i = 0; i < managers + workers; i++) {
      const description = { ...REGISTRATION.description, hostname: `node${i}` };
      const manager = this.managers[i];
      const base = node(idOf('n', i) as NodeId);
      const labels = untrusted.includes(i) ? UNTRUSTED_MARK : {};
      const spec = { ...base.spec, labels, role: manager ? 'manager' : 'worker' } as const;
      const described = { ...base.description, ...description };
      const row = { ...base, peerId: `peer${i}`, spec, description: described };
      commands.push({ kind: 'node_create', node: row });
      if (manager === undefined) {
        const registration = { ...REGISTRATION, address: addressOf(i), description };
        this.workers.push(new SimWorker(this.network, i, this.managers, registration));
      } else {
        const member = { raftId: manager.raftId, address: manager.address };
        commands.push({ kind: 'node_role', nodeId: manager.id, role: 'manager', manager: member });
      }
      if (i === previous) {
        const observation = { description: { ...described, featureLevel: PROTOCOL_VERSION - 1 } };
        commands.push({ kind: 'node_observe', nodeId: row.id, observation });
      }
    }
    for (const command of commands) await this.#settle(this.managers[0]!.propose(command));
    await this.time.run(200);
    for (const manager of this.managers) {
      manager.serve();
      let { term } = manager.replica.current;
      manager.replica.onStatus((status) => {
        if (status.role !== 'leader' || status.term === term) return;
        term = status.term;
        this.leaderChanges++;
      });
    }
    for (const worker of this.workers) worker.connect();
    await this.time.run(1_000);
  }

  /** Runs the clock until `work` has settled. */
  async #settle(work: Promise<unknown>): Promise<void> {
    let isDone = false;
    const finish = () => {
      isDone = true;
    };
    work.then(finish, finish);
    await this.time.run(60_000, () => isDone);
    await work;
  }
}
