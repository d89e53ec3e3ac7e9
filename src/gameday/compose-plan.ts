/** Checks a scenario against its compose file, without a lab. */

import type { ServiceSpecJson } from '../cli/client/docker-json.ts';
import { loadCompose, toStack } from '../cli/compose/load.ts';
import { specError, usage } from '../cli/error.ts';
import type { FaultNode } from '../faults/core/selectors.ts';
import { withoutStack } from '../faults/core/stack-names.ts';
import { isHostImage } from '../model/host-image.ts';
import type { Warn } from '../model/warnings.ts';
import { checkNames, requireService, STACK } from './compose-names.ts';
import { chooseLoadTarget, tcpPortsOf } from './load-target.ts';
import { expandRandomSteps } from './random-steps.ts';
import type { Scenario } from './scenario.ts';
import { at } from './schema.ts';
import { expandSteps, requestsDiskFault } from './step-spec.ts';

export type ComposePlan = ReturnType<typeof planCompose>;

/** @throws CliError CLI_SPEC */
export function planCompose(
  scenario: Scenario,
  compose: NonNullable<Scenario['compose']>,
  warn: Warn,
) {
  const services = loadServices(compose.path, warn);
  const steps = expandSteps(scenario, plannedNodes(compose.nodes));
  const { service } = scenario.load;
  const target =
    service === undefined ? undefined : at(scenario.name, () => requireService(services, service));
  chooseLoadTarget(scenario, tcpPortsOf(target?.spec.EndpointSpec?.Ports));
  at(scenario.name, () => checkNames(scenario, steps, services));
  const cutsPower = steps.some(({ unsynced }) => unsynced);
  const needsDiskFaults = steps.some(({ faults }) => faults.some(requestsDiskFault));
  if (cutsPower && !services.some(({ spec }) => hasNamedVolume(spec)))
    throw specError(
      'unsynced',
      'no service has a named volume, so nothing would be dropped: keep the data in one, instead of a bind mount',
    );
  return {
    ...compose,
    needsDisks: cutsPower || needsDiskFaults,
    needsDiskFaults,
    needsEngine: services.some(
      ({ spec }) => !isHostImage(spec.TaskTemplate.ContainerSpec?.Image ?? ''),
    ),
    /** The services whose tasks should keep running. */
    watched: services
      .filter(
        ({ runsOnce, spec }) => !runsOnce && !spec.Mode?.ReplicatedJob && !spec.Mode?.GlobalJob,
      )
      .filter(({ spec }) => spec.TaskTemplate.RestartPolicy?.Condition !== 'none')
      .map(({ name }) => name),
    loadService: target?.name,
  };
}

function loadServices(path: string, warn: Warn) {
  const loaded = loadCompose({ paths: [path], env: process.env, stack: STACK, warn });
  return toStack(loaded, STACK, warn).services.map((service) => ({
    ...service,
    spec: service.spec as unknown as ServiceSpecJson,
  }));
}

/** Expands the `random` steps over the replicas that the compose file declares. @throws CliError */
export function expandInCompose(scenario: Scenario, compose: NonNullable<Scenario['compose']>) {
  if (scenario.source === undefined) return scenario;
  const services = loadServices(compose.path, () => {});
  return expandRandomSteps(scenario, (wanted) => {
    const { name, spec } = requireService(services, wanted);
    const { Mode, TaskTemplate } = spec;
    const isPlaced = Mode?.Global && TaskTemplate.Placement?.Constraints?.length;
    if (Mode?.ReplicatedJob || Mode?.GlobalJob || isPlaced)
      throw usage(`the compose file does not tell which tasks '${wanted}' has: give it 'replicas'`);
    const slots = Mode?.Global
      ? plannedNodes(compose.nodes).map((node) => node.name)
      : Array.from({ length: Mode?.Replicated?.Replicas ?? 1 }, (_, i) => i + 1);
    return {
      replicas: slots.map((slot) => `${withoutStack(name, STACK)}.${slot}`),
      takesDiskFaults: hasNamedVolume(spec) && process.getuid?.() === 0,
    };
  });
}

const hasNamedVolume = ({ TaskTemplate }: ServiceSpecJson): boolean =>
  TaskTemplate.ContainerSpec?.Mounts?.some(({ Type, Source }) => Type === 'volume' && Source) ??
  false;

function plannedNodes(count: number): FaultNode[] {
  return Array.from({ length: count }, (_, i) => ({
    id: `node${i + 1}`,
    name: `node${i + 1}`,
    address: '',
    role: i === 0 ? 'leader' : 'worker',
    isReady: true,
    isSelf: i === 0,
    labels: {},
  }));
}
