/** Generates a sequence of faults from a seed. The same input always gives the same steps. */
import { Prng } from '../../base/prng.ts';
import { invalidFault } from '../../faults/wire/invalid.ts';
import { NAMES_MAX } from '../../faults/wire/messages.ts';

/** The amounts from which each kind of fault draws, by group. */
const GROUPS = {
  network: { partition: [], loss: ['30%', '50%', '80%'], delay: ['50ms', '200ms', '1s'] },
  process: { pause: [], stop: [], crash: [] },
  disk: { 'disk-slow': ['50ms', '200ms', '1s'], 'disk-full': [], 'disk-error': [] },
} satisfies Record<string, Record<string, readonly string[]>>;

type Group = keyof typeof GROUPS;

export interface RandomKind {
  readonly name: string;
  readonly group: Group;
  readonly amounts: readonly string[];
}

const KINDS: readonly RandomKind[] = Object.entries(GROUPS).flatMap(([group, kinds]) =>
  Object.entries(kinds).map(([name, amounts]) => ({ name, group: group as Group, amounts })),
);

/** A fault is long enough for most failure detectors to react, and a gap for some writes to succeed. */
const FAULT_SECONDS = { min: 5, max: 15 };
const GAP_SECONDS = { min: 3, max: 6 };
export const SCHEDULE_MS_MIN = (FAULT_SECONDS.min + GAP_SECONDS.min) * 1000;

export interface ScheduleRequest {
  /** For example `db.1`. */
  readonly replicas: readonly string[];
  readonly kinds: readonly RandomKind[];
  /** A fault affects at most this many replicas. */
  readonly atMost: number;
  readonly forMs: number;
  readonly seed: number;
}

export type GeneratedStep =
  | { readonly wait: string }
  | { readonly fault: string; readonly for: string; readonly 'one-way'?: true };

/** @param names Kinds and groups, in any order. @throws SwarmError SWARM_INVALID */
export function selectKinds(names: readonly string[]): RandomKind[] {
  const known = [...Object.keys(GROUPS), ...KINDS.map(({ name }) => name)];
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined)
    throw invalidFault(`a random schedule has no kind '${unknown}': use ${known.join(', ')}`);
  return KINDS.filter(({ name, group }) => names.includes(name) || names.includes(group));
}

/** Returns a function that deals the items in shuffled rounds, so that none repeats before all have come up. */
function dealer<Item>(prng: Prng, items: readonly Item[]): () => Item {
  let deck: Item[] = [];
  return () => {
    if (deck.length === 0) deck = prng.shuffle([...items]);
    return deck.pop() as Item;
  };
}

/**
 * Quiet gaps and faults alternate, and add up to `forMs` in whole seconds. Only one fault is active at a time, and a
 * step ends only when its replicas are back, so `atMost` also limits how many are down together.
 */
export function generateSchedule(request: ScheduleRequest): GeneratedStep[] {
  const { kinds, forMs, seed } = request;
  const prng = new Prng(seed);
  const between = ({ min, max }: typeof GAP_SECONDS) => min + prng.nextBelow(max - min + 1);
  const groups = [...new Set(kinds.map(({ group }) => group))];
  const nextGroup = dealer(
    prng,
    groups.map((group) =>
      dealer(
        prng,
        kinds.filter((kind) => kind.group === group),
      ),
    ),
  );
  const steps: GeneratedStep[] = [];
  let leftSeconds = Math.floor(forMs / 1000);
  while (leftSeconds * 1000 >= SCHEDULE_MS_MIN) {
    const gap = Math.min(between(GAP_SECONDS), leftSeconds - FAULT_SECONDS.min);
    const length = Math.min(between(FAULT_SECONDS), leftSeconds - gap);
    const { fault, ...flags } = drawFault(prng, nextGroup()(), request);
    steps.push({ wait: `${gap}s` }, { fault, for: `${length}s`, ...flags });
    leftSeconds -= gap + length;
  }
  return leftSeconds > 0 ? [...steps, { wait: `${leftSeconds}s` }] : steps;
}

function drawFault(
  prng: Prng,
  { name, group, amounts }: RandomKind,
  { replicas, atMost }: ScheduleRequest,
): { fault: string; 'one-way'?: true } {
  // Like a topology, a network fault lets clients reach every replica. That needs a name for each one.
  const hasSides = group === 'network' && replicas.length > 1 && replicas.length <= NAMES_MAX;
  const limit = Math.min(atMost, replicas.length - Number(hasSides), NAMES_MAX);
  const hit = new Set(prng.shuffle([...replicas]).slice(0, 1 + prng.nextBelow(limit)));
  const sideOf = (isHit: boolean) =>
    replicas.flatMap((one) => (hit.has(one) === isHit ? `task:${one}` : [])).join();
  const amount = amounts[prng.nextBelow(amounts.length)];
  const where = hasSides ? `${sideOf(true)}|${sideOf(false)}` : sideOf(true);
  const fault = [name, ...(amount ? [amount] : []), where].join(' ');
  return {
    fault,
    ...(name === 'partition' && hasSides && prng.chance(1 / 3) && { 'one-way': true }),
  };
}
