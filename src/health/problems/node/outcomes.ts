import { networkInterfaces } from 'node:os';
import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { waitAtMost } from '../../../base/io/wait-at-most.ts';
import { listOutsideAttempts, listUnlistedFlows } from '../../../dataplane/host/index.ts';
import { findRouteTo } from '../../../model/network-route-lookup.ts';
import {
  DESTINATIONS_MIN,
  OutcomeTable,
  type PortOutcomes,
  WITHOUT_FAILOVER,
} from '../../../model/outcomes.ts';

/** A report goes out without the outcomes of a data process that takes longer. */
const WAIT_MS_MAX = 1000;
/** A younger attempt may still be answered. */
const PENDING_MS = 1000;

/** Returns what the clients on this node have got lately, and what its tasks have got from the outside. */
export async function gatherOutcomes(swarm: SwarmView<'data'>): Promise<PortOutcomes[]> {
  const asked = swarm.data.call('outcomes').catch(() => []);
  return [...((await waitAtMost(WAIT_MS_MAX, asked)) ?? []), ...readOutside(swarm)];
}

type Attempt = ReturnType<typeof listOutsideAttempts>[number];

/** One destination that has never answered, such as an absent collector, says nothing about egress. */
export function withoutStrayAttempts(attempts: readonly Attempt[]): readonly Attempt[] {
  const failing = new Set(attempts.flatMap((one) => (one.reached === 'since' ? [] : one.address)));
  return attempts.filter(({ reached }) => reached !== 'never' || failing.size >= DESTINATIONS_MIN);
}

function readOutside({ data }: SwarmView<'data'>): PortOutcomes[] {
  // A device behind a gateway that is switched off says nothing about this node's egress.
  const sites = data.facts.routes?.served.filter(({ prefix }) => !prefix.endsWith('/0')) ?? [];
  const attempts = listOutsideAttempts().filter(
    ({ ageMs, address }) => ageMs >= PENDING_MS && !findRouteTo(address, sites),
  );
  if (attempts.length === 0) return [];
  const own = new Set(
    Object.values(networkInterfaces()).flatMap((all = []) => all.map(({ address }) => address)),
  );
  const restricted = data.rows
    .of('reach')
    .values()
    .filter(({ mode }) => mode === 'enforce')
    .toArray();
  const denied = new Set(
    [...new Set(restricted.map(({ service }) => service))]
      .flatMap(listUnlistedFlows)
      .map(({ address, port }) => `${address} ${port}`),
  );
  const table = new OutcomeTable('outside');
  const nowMs = Date.now();
  const isDenied = ({ address, port }: Attempt) => denied.has(`${address} ${port}`);
  // `shoal.reach` does its job when it denies a destination that tasks have not used before.
  const evaluated = attempts.filter(
    (one) => !own.has(one.address) && !(isDenied(one) && one.reached === 'never'),
  );
  for (const attempt of withoutStrayAttempts(evaluated)) {
    const { ageMs, reached, isLeft } = attempt;
    const failure = isDenied(attempt) ? 'denied' : 'unreachable';
    table
      .tally(isLeft ? WITHOUT_FAILOVER : '')
      .add(reached === 'since' ? 'connected' : failure, nowMs - ageMs);
  }
  return table.read(nowMs);
}
