import { isImageReference } from '../../../model/image-reference.ts';
import {
  type ConfigReference,
  type ContainerSpec,
  type EndpointSpec,
  type HealthConfig,
  listNetworks,
  type NetworkTarget,
  PUBLISHED_PORTS_MAX,
  type Resources,
  type SecretReference,
  type ServiceMode,
  type ServiceSpec,
  type TaskSpec,
  type UpdateConfig,
} from '../../../model/service-model.ts';
import { checkSpecSize, TASKS_MAX } from './limits.ts';
import { invalid } from './refuse.ts';

const SPEC_CHARS_MAX = 262_144;
/** Published ports have their own limit, so each adds its size to that of the spec. */
const PORT_CHARS = 90;
const NAME = /^[a-zA-Z0-9](?:[-_]*[A-Za-z0-9])*$/;
const NAME_CHARS_MAX = 63;
const NANO_CPUS_MIN = 1e6;
const MEMORY_BYTES_MIN = 4 * 1024 * 1024;
const HEALTH_MS_MIN = 1;
/** Each task needs an interface per network. */
const NETWORKS_MAX = 64;

/**
 * Validates everything that does not depend on other objects, with swarmkit's messages where it has
 * an equivalent.
 *
 * @throws SwarmError `SWARM_INVALID`.
 */
export function checkStoredSpec(spec: ServiceSpec): void {
  checkSpecSize(
    spec,
    'the description of the service is too large: use fewer or shorter labels',
    SPEC_CHARS_MAX + PORT_CHARS * Math.min(spec.endpoint?.ports?.length ?? 0, PUBLISHED_PORTS_MAX),
  );
  checkName(spec.name);
  checkTask(spec.task);
  checkMode(spec.mode);
  if (isJob(spec.mode)) {
    if (spec.update !== undefined) throw invalid('Jobs may not have an update config');
  } else {
    checkUpdate(spec.update);
    checkUpdate(spec.rollback);
  }
  checkEndpoint(spec.endpoint);
  if (networksOf(spec).length > NETWORKS_MAX)
    throw invalid(`a service has at most ${NETWORKS_MAX} networks`);
}

export function isJob(mode: ServiceMode): boolean {
  return mode.kind === 'replicated-job' || mode.kind === 'global-job';
}

/**
 * Networks of the service's tasks, without duplicates. The task spec takes precedence over the
 * deprecated service-level list.
 */
export function networksOf(spec: Pick<ServiceSpec, 'task' | 'networks'>): readonly NetworkTarget[] {
  const seen = new Set<string>();
  return listNetworks(spec).filter(({ target }) => !seen.has(target) && seen.add(target));
}

function checkName(name: string): void {
  if (name === '') throw invalid('meta: name must be provided');
  if (!NAME.test(name)) throw invalid('name must be valid as a DNS name component');
  if (name.length > NAME_CHARS_MAX)
    throw invalid(`name must be ${NAME_CHARS_MAX} characters or fewer`);
}

function checkTask({ resources, restart, container }: TaskSpec): void {
  checkResources(resources?.limits);
  checkResources(resources?.reservations);
  if ((restart?.delayMs ?? 0) < 0) throw invalid('TaskSpec: restart-delay cannot be negative');
  if ((restart?.windowMs ?? 0) < 0) throw invalid('TaskSpec: restart-window cannot be negative');
  checkReferences('secret', container.secrets ?? []);
  checkReferences('config', container.configs ?? []);
  checkContainer(container);
}

function checkResources(resources: Resources['limits'] | Resources['reservations']): void {
  const { nanoCpus = 0, memoryBytes = 0 } = resources ?? {};
  if (nanoCpus !== 0 && nanoCpus < NANO_CPUS_MIN)
    throw invalid(`invalid cpu value ${nanoCpus / 1e9}: Must be at least ${NANO_CPUS_MIN / 1e9}`);
  if (memoryBytes !== 0 && memoryBytes < MEMORY_BYTES_MIN)
    throw invalid(`invalid memory value ${memoryBytes}: Must be at least 4MiB`);
}

type Reference = SecretReference | ConfigReference;

function checkReferences(kind: 'secret' | 'config', references: readonly Reference[]): void {
  const names = new Map<string, string>();
  for (const reference of references) {
    const id = 'secretId' in reference ? reference.secretId : reference.configId;
    const name = 'secretId' in reference ? reference.secretName : reference.configName;
    if (id === '' || name === '') throw invalid(`malformed ${kind} reference`);
    const { file } = reference;
    if (file === undefined) {
      if ('runtime' in reference && reference.runtime === true) continue;
      throw invalid(`malformed ${kind} reference, no target provided`);
    }
    if (file.name === '')
      throw invalid(`malformed file ${kind} reference, invalid target file name provided`);
    const other = names.get(file.name);
    if (other !== undefined)
      throw invalid(
        `${kind} references '${other}' and '${name}' have a conflicting target: '${file.name}'`,
      );
    names.set(file.name, name);
  }
}

function checkContainer({ image, mounts = [], health }: ContainerSpec): void {
  if (image === '') throw invalid('ContainerSpec: image reference must be provided');
  if (!isImageReference(image))
    throw invalid(`ContainerSpec: ${JSON.stringify(image)} is not a valid repository/tag`);
  const targets = new Set<string>();
  for (const { target } of mounts) {
    if (targets.has(target)) throw invalid(`ContainerSpec: duplicate mount point: ${target}`);
    targets.add(target);
  }
  if (health !== undefined) checkHealth(health);
}

function checkHealth(health: HealthConfig): void {
  const durations = [
    ['Interval', health.intervalMs],
    ['Timeout', health.timeoutMs],
    ['StartPeriod', health.startPeriodMs],
    ['StartInterval', health.startIntervalMs],
  ] as const;
  for (const [name, ms = 0] of durations)
    if (ms !== 0 && ms < HEALTH_MS_MIN)
      throw invalid(`ContainerSpec: ${name} in HealthConfig cannot be less than 1ms`);
  if ((health.retries ?? 0) < 0)
    throw invalid('ContainerSpec: Retries in HealthConfig cannot be negative');
}

function checkMode(mode: ServiceMode): void {
  const checkCount = (count: number, negative: string) => {
    if (!(count >= 0)) throw invalid(negative);
    if (!Number.isInteger(count) || count > TASKS_MAX)
      throw invalid(`a service has at most ${TASKS_MAX} tasks`);
  };
  if (mode.kind === 'replicated')
    checkCount(mode.replicas, 'Number of replicas must be non-negative');
  if (mode.kind !== 'replicated-job') return;
  checkCount(mode.maxConcurrent, 'Maximum concurrent jobs must not be negative');
  checkCount(mode.totalCompletions, 'Total completed jobs must not be negative');
}

function checkUpdate(update: UpdateConfig | undefined): void {
  if (update === undefined) return;
  if ((update.delayMs ?? 0) < 0) throw invalid('TaskSpec: update-delay cannot be negative');
  if ((update.monitorMs ?? 0) < 0) throw invalid('TaskSpec: update-monitor cannot be negative');
  const ratio = update.maxFailureRatio ?? 0;
  if (!(ratio >= 0 && ratio <= 1))
    throw invalid('TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1');
}

function checkEndpoint(endpoint: EndpointSpec | undefined): void {
  const seen = new Set<string>();
  for (const port of endpoint?.ports ?? []) {
    if (endpoint?.mode === 'dnsrr' && port.publishMode === 'ingress')
      throw invalid("EndpointSpec: port published with ingress mode can't be used with dnsrr mode");
    const { publishedPort = 0, targetPort, protocol } = port;
    if (!isPort(targetPort) || targetPort === 0 || !isPort(publishedPort))
      throw invalid(`invalid port ${publishedPort}:${targetPort}: ports are from 1 to 65535`);
    if (publishedPort === 0) continue;
    const key = `${protocol}/${publishedPort}`;
    if (seen.has(key)) throw invalid('EndpointSpec: duplicate published ports provided');
    seen.add(key);
  }
}

function isPort(value: number): boolean {
  return Number.isInteger(value) && value >= 0 && value <= 65_535;
}
