/**
 * Before feature level 12, a pattern such as `node.labels.site==*` also matched a node without that label. Correcting
 * that for stored services would stop their tasks or move them away from their data. So a spec says which meaning it
 * has, and a service keeps the older one for as long as it keeps such a constraint.
 */
import { listEmptyMatches } from '../../model/constraint.ts';
import type { ServiceSpec } from '../../model/service-model.ts';
import { SWITCHOVER_LEVEL } from '../../model/updates/switchover.ts';

export function withLabelPatterns(
  spec: ServiceSpec,
  level: number,
  stored?: ServiceSpec,
): ServiceSpec {
  const { placement } = spec.task;
  const patterns = listEmptyMatches(placement);
  const before = stored?.task.placement;
  const isOlder =
    !before?.needsLabels && patterns.some((one) => before?.constraints?.includes(one));
  if (patterns.length === 0 || isOlder || level < SWITCHOVER_LEVEL) return spec;
  return { ...spec, task: { ...spec.task, placement: { ...placement, needsLabels: true } } };
}

export function labelPatternWarnings({ name, task: { placement } }: ServiceSpec): string[] {
  return (placement?.needsLabels ? [] : listEmptyMatches(placement)).map(
    (text) =>
      `${name}: the constraint ${text} takes a missing label for an empty one, because it was set before feature level ${SWITCHOVER_LEVEL}: to select the nodes that have the label, use the pattern /./`,
  );
}
