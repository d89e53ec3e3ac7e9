/** Turns the faults of one request into the parts of each node. */
import { invalidFault } from '../wire/invalid.ts';
import { FAULTS_MAX, type FaultDefaults, type FaultRequest, type Part } from '../wire/messages.ts';
import { isDiskFault, type ParsedFault, parseFault } from '../wire/syntax.ts';
import { type Party, resolveNames } from './parties.ts';
import { type FaultOrigin, planFault } from './plan.ts';
import type { FaultNode } from './selectors.ts';
import { planServiceFault } from './services.ts';
import { expandTopology } from './topologies.ts';

export interface KnownSwarm {
  readonly nodes: readonly FaultNode[];
  readonly defaults: FaultDefaults;
  parties(): readonly Party[];
}

export interface Plan {
  /** By node id. */
  readonly parts: ReadonlyMap<string, Part>;
  /** The nodes without which the fault does not start. */
  readonly required: readonly string[];
}

/** @throws SwarmError SWARM_INVALID */
export function planRequests(
  requests: readonly FaultRequest[],
  known: KnownSwarm,
  fresh: { origin(): FaultOrigin; seed(): number },
): Plan[] {
  const { nodes, defaults } = known;
  let listed: readonly Party[] | undefined;
  const parties = () => {
    listed ??= known.parties();
    return listed;
  };
  const exists = (name: string) => parties().some(({ names }) => names.includes(name));
  const faults = requests.flatMap((request) => {
    const parsed = parseFault(request, defaults, exists);
    if (isDiskFault(parsed))
      throw invalidFault(
        `${parsed.effect.kind} of tasks needs the disks of a lab: use it in a scenario with 'compose', and run that with 'shoal gameday'`,
      );
    if (parsed.between === undefined) return parsed;
    return expandTopology(resolveNames(parsed, parties(), defaults.stack), parties(), fresh.seed());
  });
  if (faults.length > FAULTS_MAX)
    throw invalidFault(
      `the request expands to ${faults.length} faults, but a node can have at most ${FAULTS_MAX}: raise 'flap', the duration of each phase, so that the schedule has fewer phases`,
    );
  const plan = (parsed: ParsedFault): Plan => {
    if (parsed.between) return planServiceFault(parsed, nodes, parties(), fresh.origin());
    const parts = planFault(parsed, nodes, fresh.origin());
    return { parts, required: [...parts.keys()] };
  };
  return faults.map(plan).map(markRequired);
}

function markRequired({ parts, required }: Plan): Plan {
  const marked = new Map(parts);
  for (const id of required)
    marked.set(id, { ...(parts.get(id) as Part), requiredParts: required.length });
  return { parts: marked, required };
}
