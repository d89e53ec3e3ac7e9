import { quantileOf } from '../../../src/base/quantile.ts';
import type { MemberState } from '../../../src/gossip/wire/update.ts';
import { everyMs, QUIET, SwimWorld } from '../swim-world.ts';
import {
  Counts,
  type FleetSize,
  idOf,
  JOINS_PER_SECOND,
  PARTITION_MS,
  REST_MS,
  RESTART_MS,
  type Report,
  rackOf,
  takeCounts,
  thirdOf,
} from './counts.ts';

const SCENARIO_MS_MAX = 120_000;
/** Members rest again this long after a change. */
const CALM_MS = 25_000;
/** A node is given this many seeds at least, as by its assignments. */
const SEEDS = 8;

/** SWIM on all nodes. It keeps each node's view of each other node in one byte, because a list of all changes would not fit. */
class MembershipWorld {
  readonly swim: SwimWorld;
  readonly ids: readonly string[];
  /** These are off or cut off. Calling any other member dead is a false accusation. */
  away: ReadonlySet<string> = new Set();
  #falseDeaths = 0;
  #deathsAtMs: number[] = [];
  readonly #indexes: ReadonlyMap<string, number>;
  readonly #views: Uint8Array[];
  readonly #counts: Counts[];
  readonly #report: Report;

  constructor({ nodes, seed }: FleetSize, report: Report) {
    this.ids = Array.from({ length: nodes }, (_, i) => idOf('n', i));
    this.#indexes = new Map(this.ids.map((id, i) => [id, i]));
    this.#views = this.ids.map(() => new Uint8Array(nodes));
    this.#counts = this.ids.map(() => new Counts());
    this.#report = report;
    const countsOf = (id: string) => this.#counts[this.#indexes.get(id)!]!;
    this.swim = new SwimWorld({
      ...QUIET,
      seed,
      latencyMs: [0.1, 0.4],
      observer: {
        onPacket: (id, bytes) => countsOf(id).add(bytes),
        onStep: (id) => countsOf(id).steps++,
        onChange: ({ by, member, to, atMs }) => {
          this.#views[this.#indexes.get(by)!]![this.#indexes.get(member)!] = CODES[to];
          if (to !== 'dead' || this.away.has(by)) return;
          if (this.away.has(member)) this.#deathsAtMs.push(atMs);
          else this.#falseDeaths++;
        },
      },
    });
  }

  start(id: string): void {
    const up = this.swim.up.map((node) => node.id);
    this.#views[this.#indexes.get(id)!]!.fill(0)[this.#indexes.get(id)!] = CODES.alive;
    const known = up.length > 0 ? up : [...this.swim.nodes.keys()];
    this.swim.start(id, this.swim.prng.shuffle(known).slice(0, SEEDS));
  }

  /** Runs until the nodes that are not away see those as dead, and each other as alive. */
  agree(): Record<string, number> {
    const { swim, ids, away } = this;
    const startMs = swim.nowMs;
    const wanted = Buffer.from(ids.map((id) => CODES[away.has(id) ? 'dead' : 'alive']));
    const isAgreed = () => this.#views.every((view, i) => away.has(ids[i]!) || wanted.equals(view));
    const isReached = swim.run(startMs + SCENARIO_MS_MAX, everyMs(swim, 50, isAgreed));
    const times = this.#deathsAtMs.map((atMs) => atMs - startMs).sort((a, b) => a - b);
    return {
      seconds: isReached ? (swim.nowMs - startMs) / 1000 : Number.NaN,
      ...(times.length > 0 && { 'p99 ms': quantileOf(times, 0.99) }),
    };
  }

  measure(scenario: string, play: () => Record<string, number>): void {
    takeCounts(this.#counts);
    this.#falseDeaths = 0;
    this.#deathsAtMs = [];
    const figures = { ...play(), 'false deaths': this.#falseDeaths, ...takeCounts(this.#counts) };
    this.#report({ scenario, figures });
  }

  wait(forMs: number): void {
    this.swim.run(this.swim.nowMs + forMs);
  }
}

const CODES: Readonly<Record<MemberState, number>> = { alive: 1, suspect: 2, dead: 3, left: 4 };

export function runMembership(size: FleetSize, report: Report): void {
  const world = new MembershipWorld(size, report);
  const { swim, ids } = world;
  const lose = (scenario: string, lost: readonly string[]) => {
    world.measure(scenario, () => {
      world.away = new Set(lost);
      for (const id of lost) swim.powerOff(id);
      return world.agree();
    });
    world.wait(2_000);
    for (const id of lost) world.start(id);
    world.away = new Set();
    world.agree();
    world.wait(CALM_MS);
  };

  world.measure('joins', () => {
    for (const [i, id] of ids.entries())
      swim.at((1000 * i) / JOINS_PER_SECOND, () => world.start(id));
    return world.agree();
  });
  world.wait(2 * CALM_MS);
  world.measure('rest', () => {
    world.wait(REST_MS);
    return { seconds: REST_MS / 1000 };
  });
  lose('host lost', ids.slice(-1));
  lose('rack lost', rackOf(ids));
  const cutAtMs = swim.nowMs;
  world.measure('partition', () => {
    world.away = new Set(thirdOf(ids));
    swim.partition([thirdOf(ids)]);
    return world.agree();
  });
  swim.run(Math.max(swim.nowMs, cutAtMs + PARTITION_MS));
  world.measure('healing', () => {
    swim.heal();
    world.away = new Set();
    return world.agree();
  });
  world.wait(5_000);
  world.measure('all restart', () => {
    const [minMs, maxMs] = RESTART_MS;
    world.away = new Set(ids);
    for (const id of ids) {
      swim.kill(id);
      swim.at(swim.nowMs + minMs + swim.prng.nextFloat() * (maxMs - minMs), () => world.start(id));
    }
    world.wait(maxMs);
    world.away = new Set();
    return { seconds: maxMs / 1000 + world.agree()['seconds']! };
  });
}
