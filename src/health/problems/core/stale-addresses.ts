/** Finds clients that have resolved a name once, as nginx does at its start, and still use a virtual IP that is gone. */
import { groupBy } from '../../../base/collections.ts';
import { EXPECTED_MS } from '../../../model/outcomes.ts';
import { createOutcomeProblem } from './outcome-texts.ts';
import { type Rule, serviceRule, sinceAge } from './rule.ts';
import { isOnNetwork } from './service-advice.ts';

export const staleAddresses: Rule = (context) => {
  const reported = context.nodes.flatMap((node) =>
    (node.report?.staleAddresses ?? []).map((stale) => ({ node, stale })),
  );
  const byTask = groupBy(reported, ({ stale }) => stale.task);
  return serviceRule((service) => {
    const found = service.tasks
      .flatMap(({ id, desiredState }) => (desiredState === 'running' && byTask.get(id)) || [])
      .flatMap(({ node, stale }) => {
        const target = context.services.find(({ name }) => name === stale.server);
        // As with names, the removal of a service counts as intended after an hour.
        return target || stale.since.ageMs < EXPECTED_MS ? { node, stale, target } : [];
      });
    if (found[0] === undefined) return undefined;
    const { node, stale, target } = found[0];
    const nodes = [...new Set(found.map((one) => one.node))];
    const isBack = target !== undefined && (!target.stored || isOnNetwork(target, stale.network));
    const fields = { context, service, nodes, stale, target, isBack };
    return {
      ...createOutcomeProblem('names_failing/stale', fields),
      nodes,
      since: sinceAge(context, node, stale.since),
    };
  })(context);
};
