/** Checks the services and replicas that a scenario names against its compose file. */
import { sumOf } from '../base/collections.ts';
import type { ServiceSpecJson } from '../cli/client/docker-json.ts';
import { usage } from '../cli/error.ts';
import { withoutStack } from '../faults/core/stack-names.ts';
import { checkMemberCount } from '../faults/core/topologies.ts';
import { type FaultRequest, NAMES_MAX } from '../faults/wire/messages.ts';
import { readTerms } from '../faults/wire/sides.ts';
import { parseFault } from '../faults/wire/syntax.ts';
import { PLACEHOLDER, placeholdersIn } from './commands/spec.ts';
import { assertionsOf, commandsOf, memberListsOf, type Scenario } from './scenario.ts';
import type { ScenarioStep } from './step-spec.ts';
import { splitTarget, withoutSidePrefix } from './tasks.ts';

/** The name under which a scenario's compose file is deployed. */
export const STACK = 'app';

interface Service {
  readonly name: string;
  readonly spec: ServiceSpecJson;
}
type Services = readonly Service[];

const findService = (services: Services, wanted: string) =>
  services.find(({ name }) => name === wanted || name === `${STACK}_${wanted}`);

/** @throws CliError */
export function requireService(services: Services, name: string): Service {
  const found = findService(services, name);
  if (found !== undefined) return found;
  const known = services.map((one) => withoutStack(one.name, STACK)).join(', ');
  throw usage(`the compose file has no service '${name}': use one of ${known}`);
}

/** Returns nothing if only the running application can tell, as for a variable or an address. @throws CliError */
function resolvePlace(services: Services, place: string) {
  const text = withoutSidePrefix(place);
  if (placeholdersIn(text).length > 0 || /^\d|:.*:/.test(text)) return undefined;
  const [host = ''] = text.split(':');
  const [name = '', slot] = host.split('.');
  const whole = findService(services, host);
  if (whole !== undefined) return { service: whole };
  const mayBeHostname = services.some(({ spec }) => {
    const [prefix = '', template] = spec.TaskTemplate.ContainerSpec?.Hostname?.split('{{') ?? [];
    return template === undefined ? host === prefix : host.startsWith(prefix);
  });
  if (host !== '' && mayBeHostname && !findService(services, name)) return undefined;
  return { service: requireService(services, name), slot };
}

/** @throws AgentError */
export function checkNames(scenario: Scenario, steps: readonly ScenarioStep[], services: Services) {
  // An action on this host may create further services, and any other command there may scale one.
  if (steps.some(({ run }) => run !== undefined)) return;
  if (scenario.setup.some(({ command }) => command.place === 'host')) return;
  const commands = commandsOf(scenario);
  const mayScale = commands.some(({ place }) => place === 'host');
  const faults = steps.flatMap((step) => step.faults);
  const sides = faults
    .filter(({ fault }) => placeholdersIn(fault).length === 0)
    .flatMap((fault) => parseFault(fault).between?.sides.flat() ?? [])
    .filter((side) => /^(?:service|task):/.test(side));
  const targets = commands.flatMap(({ target }) => (target === '' ? [] : splitTarget(target)));
  for (const place of [...sides, ...targets]) {
    const { service, slot } = resolvePlace(services, place) ?? {};
    const replicas = service?.spec.Mode?.Replicated?.Replicas ?? Infinity;
    if (!mayScale && Number(slot) > replicas)
      throw usage(
        `there is no task '${withoutSidePrefix(place)}', because its service has 'replicas: ${replicas}': name another task, or add replicas`,
      );
  }
  if (mayScale) return;
  for (const fault of faults) checkTopology(scenario, fault, services);
  for (const step of steps) checkOtherSide(step, services);
  checkComparedReplicas(scenario, services);
}

/** Returns nothing unless the compose file alone tells which replicas the places name. */
function listSlots(services: Services, places: readonly string[]): Set<string> | undefined {
  const slots = new Set<string>();
  for (const place of places) {
    const { service, slot } = resolvePlace(services, place) ?? {};
    const replicated = service?.spec.Mode?.Replicated;
    if (!replicated || (slot !== undefined && !/^\d+$/.test(slot))) return undefined;
    const { Replicas = 1 } = replicated;
    if (Replicas > NAMES_MAX) return undefined;
    for (let i = 1; i <= Replicas; i++)
      if (slot === undefined || Number(slot) === i) slots.add(`${service.name}.${i}`);
  }
  return slots;
}

function checkComparedReplicas(scenario: Scenario, services: Services): void {
  const target = scenario.writes?.read.target;
  const isAsserted = assertionsOf(scenario).some(
    (one) => one.metric === 'replicas.diverged' && !('isOfSafe' in one),
  );
  if (isAsserted && target && listSlots(services, splitTarget(target))?.size === 1)
    throw usage(
      `replicas.diverged compares replicas, but the read runs only in '${target}': list all members in its 'in', or remove the assertion`,
    );
}

/** Covers a step with one fault that names its tasks. Other sides are known only at run time. */
function checkOtherSide({ faults, checks }: ScenarioStep, services: Services): void {
  const [only, second] = faults;
  if (!only || second || only.topology || placeholdersIn(only.fault).length > 0) return;
  const terms = parseFault(only).between?.sides[0] ?? [];
  const first = listSlots(
    services,
    terms.filter((term) => /^(?:service|task):/.test(term)),
  );
  for (const { side, command } of checks) {
    const own = side === 'other' ? listSlots(services, splitTarget(command.target)) : undefined;
    if (own?.values().every((slot) => first?.has(slot)))
      throw usage(
        `'${only.fault}' leaves no replica of '${command.target}' on the other side: name other members in the check, or one task in the fault`,
      );
  }
}

/** Rejects a topology that has too few members even if each variable names a member of the largest cluster. */
function checkTopology(scenario: Scenario, request: FaultRequest, services: Services): void {
  if (request.topology === undefined) return;
  const fault = request.fault.replace(PLACEHOLDER, '1');
  const { topology, between } = parseFault({ ...request, fault });
  const terms = readTerms(between?.sides[0] ?? []);
  if (!topology || terms.some(({ kind }) => kind !== 'service' && kind !== 'task')) return;
  const [only] = terms;
  // A list of members completes a single task at run time.
  if (terms.length === 1 && only?.kind === 'task' && memberListsOf(scenario).length > 0) return;
  const sizeOf = ({ spec: { Mode } }: Service) => {
    if (Mode?.Global) return scenario.compose?.nodes ?? NAMES_MAX;
    return Mode?.ReplicatedJob || Mode?.GlobalJob ? NAMES_MAX : (Mode?.Replicated?.Replicas ?? 1);
  };
  const named = terms.map(({ value }) =>
    request.fault.includes(`:${value}`) ? resolvePlace(services, value)?.service : undefined,
  );
  const count =
    sumOf([...new Set(named)], (service) => service && sizeOf(service)) +
    named.filter((service) => !service).length * Math.max(...services.map(sizeOf));
  checkMemberCount(topology, `'${request.fault}'`, Math.min(count, NAMES_MAX));
}
