import type { ComposeFile, ComposeService } from './model.js';

const UNSUPPORTED = 'not supported for services';
const USE_CPUS = 'use cpus or deploy.resources.limits.cpus';
const OWN_NAMESPACES = 'each task has its own namespaces';

/** Service keys whose loss may change what the service does, each with what to use instead. */
const IGNORED: Readonly<Record<string, string>> = {
  annotations: 'use labels',
  blkio_config: UNSUPPORTED,
  build: 'images are not built: push the image and set image',
  cgroup: OWN_NAMESPACES,
  cgroup_parent: 'the swarm manages cgroups',
  cpu_count: USE_CPUS,
  cpu_percent: USE_CPUS,
  cpu_period: USE_CPUS,
  cpu_quota: USE_CPUS,
  cpu_rt_period: UNSUPPORTED,
  cpu_rt_runtime: UNSUPPORTED,
  cpu_shares: USE_CPUS,
  cpuset: USE_CPUS,
  credential_spec: 'it applies only to Windows',
  device_cgroup_rules: UNSUPPORTED,
  devices: 'devices are not supported for services',
  domainname: 'use hostname',
  external_links: 'use a common network',
  gpus: UNSUPPORTED,
  ipc: OWN_NAMESPACES,
  links: 'services on the same network resolve each other by name; use aliases and depends_on',
  mac_address: 'the swarm assigns addresses',
  models: UNSUPPORTED,
  oom_kill_disable: UNSUPPORTED,
  pid: OWN_NAMESPACES,
  platform: 'each node runs the image for its own platform; use a constraint on node.platform.arch',
  post_start: UNSUPPORTED,
  pre_start: 'use another service, and depends_on with service_completed_successfully',
  pre_stop: UNSUPPORTED,
  privileged: 'use cap_add',
  provider: UNSUPPORTED,
  pull_policy: 'use --resolve-image',
  pull_refresh_after: 'use --resolve-image',
  runtime: UNSUPPORTED,
  storage_opt: UNSUPPORTED,
  use_api_socket: 'mount /var/run/docker.sock',
  userns_mode: UNSUPPORTED,
  uts: OWN_NAMESPACES,
  volumes_from: 'name the volumes in both services',
};

/** Service keys that a swarm does not need. Most files have some in every service. */
const HARMLESS = ['attach', 'container_name', 'develop', 'expose'];

/** The service keys that are accepted with any value. */
export const IGNORED_KEYS: readonly string[] = [...Object.keys(IGNORED), ...HARMLESS];

type Ignored = readonly [path: string, reason: string];

/** Names the keys that never have an effect. Those whose effect depends on other keys are named where they are converted. */
export function warnIgnored(file: ComposeFile, warn: (message: string) => void): void {
  const services = Object.entries(file.services);
  const harmless = new Set(services.flatMap(([, service]) => harmlessKeys(service)));
  if (harmless.size > 0) {
    const names = harmless.has('container_name') ? "; services resolve by the service's name" : '';
    warn(`ignored, and not needed in a swarm: ${[...harmless].toSorted().join(', ')}${names}`);
  }
  for (const [name, service] of services)
    for (const [key, reason] of ignoredOfService(service))
      warn(`services.${name}.${key} is ignored: ${reason}`);
  for (const [path, reason] of ignoredOfDefinitions(file)) warn(`${path} is ignored: ${reason}`);
}

function harmlessKeys(service: ComposeService): readonly string[] {
  const keys = HARMLESS.filter((key) => Object.hasOwn(service, key));
  const hasProtocol = service.ports?.some((port) => typeof port === 'object' && port.app_protocol);
  return hasProtocol ? [...keys, 'app_protocol'] : keys;
}

function* ignoredOfService(service: ComposeService): Generator<Ignored> {
  for (const [key, reason] of Object.entries(IGNORED))
    if (Object.hasOwn(service, key)) yield [key, reason];
  if (service.deploy?.resources?.reservations?.devices !== undefined)
    yield ['deploy.resources.reservations.devices', 'use generic_resources'];
  for (const [name, { restart }] of Object.entries(service.depends_on ?? {}))
    if (restart) yield [`depends_on.${name}.restart`, 'an update replaces only its own tasks'];
  for (const [name, network] of Object.entries(service.networks ?? {}))
    for (const key of Object.keys(network ?? {}))
      if (key !== 'aliases' && key !== 'driver_opts')
        yield [`networks.${name}.${key}`, 'the swarm assigns addresses and interfaces'];
}

function* ignoredOfDefinitions(file: ComposeFile): Generator<Ignored> {
  if (file.models !== undefined) yield ['models', UNSUPPORTED];
  for (const kind of ['networks', 'volumes', 'secrets', 'configs'] as const)
    for (const [name, definition] of Object.entries(file[kind]))
      for (const [key, value] of Object.entries(definition ?? {})) {
        const path = `${kind}.${name}.${key}`;
        if (definition?.external) {
          if (key !== 'external' && key !== 'name')
            yield [path, 'an external object is used as it is'];
        } else if (key === 'enable_ipv4' && value === false)
          yield [path, 'overlays always have IPv4'];
        else if (key === 'driver_opts' && (kind === 'secrets' || kind === 'configs'))
          yield [path, 'secret drivers are not supported'];
      }
}
