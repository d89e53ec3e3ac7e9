/**
 * Without `needsLabels`, a pattern such as `node.labels.site==*` also matches a node that lacks the label. New specs get
 * the flag. Setting it on a stored service would stop its tasks or move them away from their data, so such a service
 * stays without it for as long as it keeps the constraint.
 */
import { listEmptyMatches } from '../../model/constraint.ts';
import type { ServiceSpec } from '../../model/service-model.ts';

export function withLabelPatterns(spec: ServiceSpec, stored?: ServiceSpec): ServiceSpec {
  const { placement } = spec.task;
  const patterns = listEmptyMatches(placement);
  const before = stored?.task.placement;
  const keepsMeaning =
    !before?.needsLabels && patterns.some((one) => before?.constraints?.includes(one));
  if (patterns.length === 0 || keepsMeaning) return spec;
  return { ...spec, task: { ...spec.task, placement: { ...placement, needsLabels: true } } };
}

export function labelPatternWarnings({ name, task: { placement } }: ServiceSpec): string[] {
  return (placement?.needsLabels ? [] : listEmptyMatches(placement)).map(
    (text) =>
      `${name}: the constraint ${text} takes a missing label for an empty one, as it did when it was set: to select the nodes that have the label, use the pattern /./`,
  );
}
