/** Checks the services and replicas that a scenario names against its compose file. */
import { sumOf } from '../../../base/collections.js';
import type { ServiceSpecJson } from '../../../cli/client/docker-json.js';
import { usage } from '../../../cli/error.js';
import { checkMemberCount } from '../core/topologies.js';
import { type FaultRequest, NAMES_MAX } from '../wire/messages.js';
import { readTerms } from '../wire/sides.js';
import { parseFault } from '../wire/syntax.js';
import { PLACEHOLDER, placeholdersIn } from './commands/spec.js';
import { commandsOf, memberListsOf, type Scenario } from './scenario.js';
import type { ScenarioStep } from './step-spec.js';
import { splitTarget, withoutSidePrefix, withoutStack } from './tasks.js';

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
  if (!mayScale) for (const fault of faults) checkTopology(scenario, fault, services);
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
