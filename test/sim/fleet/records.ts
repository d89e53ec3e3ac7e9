import { quantileOf } from '../../../src/base/quantile.ts';
import { DIRECTORY } from '../../../src/gossip/wire/record-delta.ts';
import type { SimNode } from '../records-world.ts';
import { RoundsWorld, TOPIC } from '../rounds-world.ts';
import {
  type FleetSize,
  idOf,
  PARTITION_MS,
  REST_MS,
  RESTART_MS,
  type Report,
  rackOf,
  takeCounts,
  thirdOf,
} from './counts.ts';

const HUBS = 3;
/** Besides the ingress network, a node is on this many others, each with this many nodes and tasks of each node. */
const NETWORKS = { count: 3, nodes: 40, tasks: 10 };
const RECORD = new Uint8Array(400);
const CHANGES = 10;
const DETECTION_MS = 2_500;
/** Exchanges are rare again after this time. */
const CALM_MS = 45_000;
const SCENARIO_MS_MAX = 60_000;

/** The record cores and acknowledgements of all nodes. `TOPIC` stands for the ingress network, which all are on. */
class FleetRecords {
  readonly world: RoundsWorld;
  readonly nodes: readonly SimNode[];
  readonly #report: Report;

  constructor({ nodes, seed }: FleetSize, report: Report) {
    const links = { lossRate: 0, duplicateRate: 0, latencyMsMax: 1, detectMs: DETECTION_MS };
    this.world = new RoundsWorld({ ...links, seed, nodeCount: nodes, idOf: (i) => idOf('n', i) });
    this.nodes = this.world.up();
    this.#report = report;
  }

  /** Does what a new agent does. */
  boot(node: SimNode): void {
    const { world, nodes } = this;
    const groups = Math.ceil(nodes.length / NETWORKS.nodes);
    const hubs = nodes.slice(0, HUBS).map(({ id }) => ({ id, address: id, port: 7946 }));
    world.open(node);
    world.input(node, { kind: 'publish', topic: TOPIC, key: idOf('a', 0), value: RECORD });
    for (let i = 0; i < NETWORKS.count; i++) {
      const topic = idOf(`w${i}g`, Math.floor(node.index / (1 + i)) % groups);
      world.input(node, { kind: 'subscribe', topic });
      for (let task = 1; task <= NETWORKS.tasks; task++)
        world.input(node, { kind: 'publish', topic, key: idOf('a', task), value: RECORD });
    }
    world.input(node, { kind: 'hubs', hubs });
  }

  /** Copies the first records straight into the tables, since a start from nothing is the scenario `all restart`. */
  seed(): void {
    const { world, nodes } = this;
    for (const node of nodes) this.boot(node);
    for (const { core: owner } of nodes)
      for (const topic of owner.table.topics()) {
        const delta = owner.table.takeAnnouncement(topic);
        for (const { core } of nodes)
          if (delta && core !== owner && core.table.has(topic))
            core.table.merge(delta, world.nowMs);
      }
    world.updateMembers();
    world.run(CALM_MS);
  }

  /** Random nodes of the first half each change a record, and wait until all have confirmed it. */
  confirm(count: number): Record<string, number> {
    const { world, nodes } = this;
    const times = Array.from({ length: count }, () => {
      const { tookMs, missing } = world.confirm(nodes[world.prng.nextBelow(nodes.length >> 1)]!);
      world.run(100);
      return missing.length === 0 ? tookMs : Number.NaN;
    });
    return {
      'p99 ms': times.some(Number.isNaN)
        ? Number.NaN
        : quantileOf(
            times.sort((a, b) => a - b),
            0.99,
          ),
    };
  }

  /** Runs until all nodes have the same version of each node's log on the ingress network. */
  converge(): number {
    const { world, nodes } = this;
    const startMs = world.nowMs;
    const hasAll = ({ core }: SimNode) =>
      [DIRECTORY, TOPIC].every((topic) =>
        nodes.every((owner) => {
          const [own, copy] = [owner.core, core].map(({ table }) =>
            table.versionOf(topic, owner.id),
          );
          return own?.epoch === copy?.epoch && own?.seq === copy?.seq;
        }),
      );
    for (const node of nodes)
      while (!hasAll(node)) {
        if (world.nowMs > startMs + SCENARIO_MS_MAX) return Number.NaN;
        world.run(50);
      }
    return (world.nowMs - startMs) / 1000;
  }

  measure(scenario: string, play: () => Record<string, number>): void {
    const workers = this.nodes.slice(HUBS);
    const counts = workers.map((node) => node.counts);
    takeCounts(counts);
    const figures = { ...play(), ...takeCounts(counts) };
    const [violation] = this.world.violations;
    if (violation !== undefined) throw new Error(violation);
    const connections = Math.max(...workers.map((node) => node.connections.size));
    this.#report({ scenario, figures: { ...figures, 'connections max': connections } });
  }
}

export function runRecords(size: FleetSize, report: Report): void {
  const fleet = new FleetRecords(size, report);
  const { world, nodes } = fleet;
  const cutOff = (lost: readonly SimNode[]) => {
    world.partition((node) => Number(lost.includes(node)));
    return fleet.confirm(1);
  };
  const heal = () => {
    world.heal();
    return { seconds: fleet.converge() };
  };

  fleet.seed();
  fleet.measure('rest', () => {
    world.run(REST_MS);
    return { seconds: REST_MS / 1000 };
  });
  fleet.measure('ten changes', () => fleet.confirm(CHANGES));
  fleet.measure('one join', () => {
    const node = nodes.at(-1)!;
    world.crash(node, false);
    world.reboot(node);
    fleet.boot(node);
    world.tellMembers([node]);
    return { seconds: fleet.converge() };
  });
  world.run(10_000);
  fleet.measure('rack lost', () => cutOff(rackOf(nodes)));
  world.run(DETECTION_MS + 1_000);
  fleet.measure('rack back', heal);
  world.run(10_000);
  fleet.measure('partition', () => cutOff(thirdOf(nodes)));
  world.run(PARTITION_MS);
  fleet.measure('healing', heal);
  fleet.measure('all restart', () => {
    const [minMs, maxMs] = RESTART_MS;
    for (const node of nodes) {
      world.crash(node, false);
      world.after(minMs + world.prng.nextFloat() * (maxMs - minMs), () => {
        world.reboot(node);
        fleet.boot(node);
        world.tellMembers([node]);
      });
    }
    for (let atMs = minMs + 500; atMs <= maxMs; atMs += 500)
      world.after(atMs, () => world.updateMembers());
    world.run(maxMs);
    return { seconds: maxMs / 1000 + fleet.converge() };
  });
}
