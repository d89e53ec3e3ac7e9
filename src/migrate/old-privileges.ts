/**
 * Up to 0.9, a host task without a user ran as root, and a read-only mount of Docker's socket had full access. These
 * functions write that into the stored specs. Services and tasks change alike, so no task becomes outdated. Each function
 * returns the same object if it needs no change.
 */
import { needsDefaultUser } from '../model/host-image.ts';
import type { StackRow } from '../model/releases.ts';
import type { ServiceObject, ServiceSpec, TaskObject, TaskSpec } from '../model/service-model.ts';
import type { Labels } from '../model/swarm-model.ts';
import { withSocketRole } from '../model/task-socket.ts';

const keepRoot = (task: TaskSpec): TaskSpec =>
  needsDefaultUser(task.container)
    ? { ...task, container: { ...task.container, user: 'root' } }
    : task;

const keepFullSocket = (labels: Labels, { container }: TaskSpec): Labels =>
  withSocketRole(labels, container) === labels
    ? labels
    : { ...labels, 'shoal.docker-socket': 'agent' };

function convertSpec(spec: ServiceSpec): ServiceSpec {
  const [task, labels] = [keepRoot(spec.task), keepFullSocket(spec.labels, spec.task)];
  return task === spec.task && labels === spec.labels ? spec : { ...spec, task, labels };
}

export function keepServicePrivileges(row: ServiceObject): ServiceObject {
  const spec = convertSpec(row.spec);
  const previousSpec = row.previousSpec && convertSpec(row.previousSpec);
  if (spec === row.spec && previousSpec === row.previousSpec) return row;
  return { ...row, spec, ...(previousSpec && { previousSpec }) };
}

export function keepTaskPrivileges(row: TaskObject): TaskObject {
  const [spec, serviceLabels] = [keepRoot(row.spec), keepFullSocket(row.serviceLabels, row.spec)];
  if (spec === row.spec && serviceLabels === row.serviceLabels) return row;
  return { ...row, spec, serviceLabels };
}

/** A fleet's releases are those of its instances' stacks. */
export function keepReleasePrivileges(row: StackRow): StackRow {
  let { chars } = row;
  let hasChanged = false;
  const releases = row.releases.map((release) => ({
    ...release,
    services: release.services.map((before) => {
      const spec = convertSpec(before.spec);
      if (spec === before.spec) return before;
      const after = { spec, chars: JSON.stringify(spec).length };
      chars += after.chars - before.chars;
      hasChanged = true;
      return after;
    }),
  }));
  return hasChanged ? { ...row, releases, chars } : row;
}
