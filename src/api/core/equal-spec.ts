import type { ServiceObject, ServiceSpec } from '../../model/service-model.ts';
import { canonicalJson, isSameSpec, normalEndpoint, normalTask } from '../../model/spec-changes.ts';
import { withScheduleDefaults } from './schedule-spec.ts';

const taskKey = ({ placement: _, ...task }: ServiceSpec['task']) => canonicalJson(normalTask(task));
const endpointKey = (endpoint: ServiceSpec['endpoint']) => canonicalJson(normalEndpoint(endpoint));

/**
 * The orchestrator replaces tasks whose stored spec differs in any field, so an equal task spec keeps the form that its
 * tasks have.
 */
export function withStoredForm(
  spec: ServiceSpec,
  service: Pick<ServiceObject, 'spec' | 'previousSpec'>,
): ServiceSpec {
  const stored = [service.spec, service.previousSpec].filter((one) => one !== undefined);
  const sameTask = stored.find((one) => taskKey(one.task) === taskKey(spec.task));
  const samePorts = stored.find((one) => endpointKey(one.endpoint) === endpointKey(spec.endpoint));
  // Changed placement alone replaces no task.
  const { placement } = spec.task;
  const { placement: _, ...task } = sameTask?.task ?? spec.task;
  return {
    ...spec,
    task: { ...task, ...(placement && { placement }) },
    ...(spec.endpoint && samePorts?.endpoint && { endpoint: samePorts.endpoint }),
  };
}

/** Returns the spec that an update would store. Networks must be ids. */
export const toStoredSpec: typeof withStoredForm = (wanted, service) =>
  withStoredForm(withScheduleDefaults(wanted), service);

/** Returns whether an update would store the spec that a service has already. Networks must be ids. */
export const isSameRequest = (wanted: ServiceSpec, stored: ServiceSpec): boolean =>
  isSameSpec(toStoredSpec(wanted, { spec: stored }), stored);
