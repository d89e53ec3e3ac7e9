import { familiarImageName } from '../../model/image-name.js';
import { RESTART_DELAY_MS } from '../../model/restart-delay.js';
import type {
  ConfigReference,
  ContainerSpec,
  EndpointSpec,
  NetworkTarget,
  RestartPolicy,
  ServiceObject,
  ServiceSpec,
  TaskSpec,
} from '../../model/service-model.js';
import { canonicalJson, isSameSpec } from '../../model/spec-changes.js';
import { withScheduleDefaults } from './schedule-spec.js';

/**
 * Clients write equal specs differently: docker adds `:latest` and empty privileges, and sorts ports. The orchestrator
 * replaces tasks whose stored spec differs in any field, so an equal task spec keeps the form that its tasks have.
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

/** Returns whether an update would store the spec that a service has already. Networks must be ids. */
export const isSameRequest = (wanted: ServiceSpec, stored: ServiceSpec): boolean =>
  isSameSpec(withStoredForm(withScheduleDefaults(wanted), { spec: stored }), stored);

function taskKey({ placement: _, container, restart, networks, ...rest }: TaskSpec): string {
  return canonicalJson({
    ...rest,
    container: normalContainer(container),
    restart: normalRestart(restart),
    networks: networks?.map(normalNetwork),
  });
}

function endpointKey(endpoint: EndpointSpec | undefined): string {
  return canonicalJson({
    mode: endpoint?.mode ?? 'vip',
    ports: endpoint?.ports?.map(canonicalJson).sort(),
  });
}

function normalContainer(container: ContainerSpec): object {
  const { image, privileges, mounts, secrets, configs, ulimits } = container;
  const { capabilityAdd, capabilityDrop } = container;
  return {
    ...container,
    image: familiarImageName(image),
    privileges: Object.fromEntries(
      Object.entries(privileges ?? {}).filter(([, value]) => value !== null && value !== false),
    ),
    mounts: mounts?.map(canonicalJson).sort(),
    secrets: secrets?.map(canonicalJson).sort(),
    configs: configs?.map(normalConfig).map(canonicalJson).sort(),
    ulimits: ulimits?.map(canonicalJson).sort(),
    capabilityAdd: capabilityAdd?.map(normalCapability).sort(),
    capabilityDrop: capabilityDrop?.map(normalCapability).sort(),
  };
}

/** A relative target starts at the root folder. */
function normalConfig({ file, ...rest }: ConfigReference): object {
  return { ...rest, file: file && { ...file, name: file.name.replace(/^\//, '') } };
}

function normalCapability(name: string): string {
  const upper = name.toUpperCase();
  return upper === 'ALL' || upper.startsWith('CAP_') ? upper : `CAP_${upper}`;
}

function normalRestart(restart: RestartPolicy | undefined): object {
  const { condition = 'any', delayMs = RESTART_DELAY_MS, maxAttempts, windowMs } = restart ?? {};
  return {
    condition,
    delayMs,
    maxAttempts: maxAttempts || undefined,
    windowMs: windowMs || undefined,
  };
}

function normalNetwork({ aliases, ...rest }: NetworkTarget): object {
  return { ...rest, aliases: [...new Set(aliases)].sort() };
}
