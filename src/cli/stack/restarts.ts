/** Predicts what the update of a service does to its tasks, with the comparison that the updater uses. */
import { fitsPlacement } from '../../model/constraint.ts';
import type { ServiceSpec, TaskSpec } from '../../model/service-model.ts';
import { listChangedSettings } from '../../model/spec-changes.ts';
import { hasUntrustedMark, isPlacedOn } from '../../model/untrusted.ts';
import { compareVersions, isSame } from '../../model/updates/outdated.ts';
import { type NodeJson, toConstrainedNode } from '../client/docker-json.ts';

export interface PresentTask {
  readonly slot: number;
  /** Absent while no node is suitable. */
  readonly node: NodeJson | undefined;
  /** After a paused update or a rollback on one node, this is not the service's spec. */
  readonly spec: TaskSpec;
}

export interface UpdateEffect {
  /** The names of the changed settings that replace tasks. */
  readonly disruptive: readonly string[];
  readonly harmless: readonly string[];
  readonly replaced: readonly PresentTask[];
  /** Tasks of a global service whose node no longer suits it. */
  readonly stopped: readonly PresentTask[];
  /** How many tasks the service gains. If negative, the managers choose the replicas that stop. */
  readonly added: number;
}

const versionOf = (service: ServiceSpec, spec = service.task) => ({
  spec,
  ports: service.endpoint?.ports ?? [],
  serviceLabels: service.labels,
});

function suits(node: NodeJson, task: TaskSpec): boolean {
  const constrained = toConstrainedNode(node);
  const placement = { ...task.placement, needsLabels: true } as const;
  return node.Spec.Role === 'worker' && hasUntrustedMark(node.Spec.Labels)
    ? isPlacedOn(constrained, { ...task, placement })
    : fitsPlacement(constrained, placement);
}

export const changesTasks = (before: ServiceSpec, after: ServiceSpec) =>
  compareVersions(versionOf(before), versionOf(after)) === 'task';

/** @param after Must have the form in which the managers would store it. */
export function predictUpdate(
  before: ServiceSpec,
  after: ServiceSpec,
  tasks: readonly PresentTask[],
  nodes: readonly NodeJson[],
): UpdateEffect {
  const isGlobal = after.mode.kind === 'global';
  const isMoved = !isSame(before.task.placement, after.task.placement);
  const displaced = new Set(
    tasks.filter(({ node }) => isMoved && (node === undefined || !suits(node, after.task))),
  );
  const isOutdated = ({ spec }: PresentTask) =>
    compareVersions(versionOf(before, spec), versionOf(after)) === 'task';
  const stopped = isGlobal ? [...displaced] : [];
  const replaced = tasks.filter((task) => (displaced.has(task) ? !isGlobal : isOutdated(task)));

  const isNewHome = (node: NodeJson) =>
    node.Spec.Availability === 'active' && suits(node, after.task) && !suits(node, before.task);
  const replicasOf = ({ mode }: ServiceSpec) => (mode.kind === 'replicated' ? mode.replicas : 0);
  const added = isGlobal ? nodes.filter(isNewHome).length : replicasOf(after) - replicasOf(before);

  const changed = (spec: ServiceSpec) => listChangedSettings({ spec: before }, { spec });
  const { endpoint = { mode: 'vip' }, task, labels } = after;
  // Each candidate is the old spec with one part of the new one.
  const disruptive = [
    { ...before, task },
    { ...before, endpoint },
    { ...before, labels },
  ]
    .filter((one) => changesTasks(before, one) || (one.task === task && displaced.size > 0))
    .flatMap(changed)
    .filter((name) => name !== 'placement' || displaced.size > 0)
    .filter((name) => !name.startsWith('labels.') || name === 'labels.shoal.docker-socket');
  const harmless = changed(after).filter((name) => !disruptive.includes(name));
  return { disruptive, harmless, replaced, stopped, added };
}
