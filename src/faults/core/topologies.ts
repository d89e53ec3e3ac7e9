/** Expands a topology over a set of replicas into faults with explicit sides. */
import { compareNames } from '../../base/compare-names.ts';
import { Prng } from '../../base/prng.ts';
import { invalidFault } from '../wire/invalid.ts';
import { type Between, NAMES_MAX, type Topology } from '../wire/messages.ts';
import { nameOf, readTerms } from '../wire/sides.ts';
import { type ParsedFault, RANDOM_PHASES_MAX } from '../wire/syntax.ts';
import { type Party, replicaNameOf } from './parties.ts';

type Shape = Exclude<Topology, 'random'>;

/** Long enough for the failure detectors of most databases to react. */
const PHASE_MS = 5_000;

const splitAt = (members: string[], at: number, isOneWay = false): Between => ({
  sides: [members.slice(0, at), members.slice(at)],
  isOneWay,
});

/** The first member is the isolated one, in the minority, or the bridge. */
const SHAPES: Record<Shape, { membersMin: number; split(members: string[]): Between }> = {
  isolate: { membersMin: 2, split: (all) => splitAt(all, 1) },
  'one-way': { membersMin: 2, split: (all) => splitAt(all, 1, true) },
  majority: { membersMin: 3, split: (all) => splitAt(all, (all.length - 1) >> 1) },
  bridge: { membersMin: 3, split: ([, ...rest]) => splitAt(rest, rest.length >> 1) },
};

/**
 * @param parsed Its names are resolved.
 * @param freshSeed Used by `random` if the user gave no seed.
 * @throws SwarmError SWARM_INVALID
 */
export function expandTopology(
  parsed: ParsedFault,
  parties: readonly Party[],
  freshSeed: number,
): ParsedFault[] {
  const { topology } = parsed;
  if (topology === undefined) return [parsed];
  const { first, others } = listMembers(parsed, parties);
  const count = first.length + others.length;
  checkMemberCount(topology, parsed.where, count);
  const seed = parsed.seed ?? (topology === 'random' ? freshSeed : undefined);
  const prng = new Prng(seed ?? 0);
  const build = (shape: Shape): ParsedFault => {
    const members = [...first, ...(seed === undefined ? others : prng.shuffle([...others]))];
    const between = SHAPES[shape].split(members);
    return { ...parsed, between, isOneWay: between.isOneWay, topology: shape, seed };
  };
  if (topology !== 'random') return [build(topology)];

  const {
    forMs,
    afterMs,
    flapMs = Math.max(PHASE_MS, Math.ceil(forMs / RANDOM_PHASES_MAX)),
  } = parsed;
  const shapes = (Object.keys(SHAPES) as Shape[]).filter((one) => SHAPES[one].membersMin <= count);
  const phases = Math.max(1, Math.floor(forMs / flapMs));
  return Array.from({ length: phases }, (_, i) => ({
    ...build(shapes[prng.nextBelow(shapes.length)] as Shape),
    afterMs: afterMs + i * flapMs,
    forMs: i === phases - 1 ? forMs - i * flapMs : flapMs,
    flapMs: undefined,
  }));
}

/** @throws SwarmError SWARM_INVALID */
export function checkMemberCount(topology: Topology, where: string, count: number): void {
  const { membersMin } = SHAPES[topology === 'random' ? 'isolate' : topology];
  if (count < membersMin || count > NAMES_MAX)
    throw invalidFault(
      `the topology '${topology}' needs ${membersMin} to ${NAMES_MAX} replicas, and ${where} has ${count}: scale the service, or list all members, as in service:db1,service:db2,service:db3`,
    );
}

/** A named replica comes first, and brings the other replicas of its service with it. */
function listMembers({ between }: ParsedFault, parties: readonly Party[]) {
  const named = readTerms(between?.sides[0] ?? []).map(nameOf);
  const services = new Set(
    parties.flatMap(({ names }) => (names.some((one) => named.includes(one)) ? [names[0]] : [])),
  );
  const members = new Set([
    ...parties.flatMap((party) => (services.has(party.names[0]) && replicaNameOf(party)) || []),
    ...named.filter((name) => name.startsWith('attachment:')),
  ]);
  const first = [...new Set(named.filter((name) => name.startsWith('task:')))];
  const others = members
    .values()
    .filter((name) => !first.includes(name))
    .toArray();
  return { first, others: others.sort(compareNames) };
}
