import { Prng } from '../../../../src/base/prng.ts';
import { ReachabilityWorld } from './world.ts';

const PHASES = 3;
/** After the network last changed, a majority accepts changes within this time. Later phases add the hold-down. */
const RECOVERY_MS = 45_000;
/** A worker leaves a silent manager, and tries the others. */
const ASSIGNMENTS_MS = 45_000;
/** Exceeds the longest hold-down, so leadership that flaps is never stable for this long. */
const QUIET_MS = 80_000;

export interface ReachabilityResult {
  /** The violated invariant. */
  readonly failure: string | undefined;
  readonly leaderChanges: number;
  /** Phases in which liveness was required, although the first leader could not provide it. */
  readonly repairs: number;
}

/**
 * Blocks random directions between hosts, in phases, and checks these invariants in each:
 * - If a majority of the managers can all dial each other, a majority accepts changes.
 * - A worker that can dial such a manager gets the changes.
 * - Leadership changes at most once for each manager, and then no more.
 */
export function runReachabilitySeed(
  seed: number,
  trace?: (line: string) => void,
): Promise<ReachabilityResult> {
  const prng = new Prng(seed);
  const managers = prng.chance(0.7) ? 3 : 5;
  return ReachabilityWorld.run({ seed, managers, workers: 2 }, async (world) => {
    let repairs = 0;
    let failure: string | undefined;
    for (let phase = 1; phase <= PHASES && failure === undefined; phase++) {
      const layout = rearrange(world, prng);
      const { leader = 0 } = world;
      const callers = world.managers.filter(({ index }) => world.network.canDial(index, leader));
      if (hasConnectedMajority(world) && 2 * callers.length < managers) repairs++;
      const violation = await checkPhase(world);
      trace?.(`${layout}: leader ${leader}, then ${world.leader}; ${world.leaderChanges} changes`);
      failure = violation && `phase ${phase} (${layout}): ${violation}`;
    }
    return { failure, leaderChanges: world.leaderChanges, repairs };
  });
}

/** @returns The blocked directions, as text. */
function rearrange({ network, managers, workers, leader }: ReachabilityWorld, prng: Prng): string {
  network.heal();
  const blocked: string[] = [];
  const noise = prng.chance(0.5) ? 0.1 : 0.3;
  const victim = prng.chance(0.6) ? leader : prng.nextBelow(managers.length);
  for (const { index: to } of managers)
    for (const { index: from } of [...managers, ...workers]) {
      if (from === to || !prng.chance(to === victim ? 0.85 : noise)) continue;
      network.set(from, to, 'drop');
      blocked.push(`${from}>${to}`);
    }
  return blocked.join(' ');
}

function hasConnectedMajority({ managers, network }: ReachabilityWorld): boolean {
  return Array.from({ length: 2 ** managers.length }, (_, bits) =>
    managers.flatMap(({ index }) => ((bits >> index) & 1 ? index : [])),
  ).some(
    (set) =>
      2 * set.length > managers.length && set.every((a) => set.every((b) => network.canDial(a, b))),
  );
}

async function checkPhase(world: ReachabilityWorld): Promise<string | undefined> {
  const { time, managers, workers, network } = world;
  const before = world.leaderChanges;
  await time.run(RECOVERY_MS);
  const accepted = await world.changeEverywhere();
  if (hasConnectedMajority(world) && 2 * accepted.size < managers.length)
    return `only the managers ${[...accepted.keys()]} accept changes`;
  const findUnserved = () =>
    workers.find(
      ({ index, networks }) =>
        [...accepted.keys()].some((manager) => network.canDial(index, manager)) &&
        [...accepted.values()].some((name) => !networks.has(name)),
    );
  await time.run(ASSIGNMENTS_MS, () => findUnserved() === undefined);
  if (findUnserved()) return `worker ${findUnserved()?.index} gets no assignments`;
  for (let seen = -1; seen !== world.leaderChanges;) {
    seen = world.leaderChanges;
    if (seen - before > managers.length) return `${seen - before} changes of leader`;
    await time.run(QUIET_MS);
  }
  return undefined;
}
