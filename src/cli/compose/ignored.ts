import type { Warn } from '../../model/warnings.ts';
import { BUILD_KEYS, HARMLESS, IGNORED, UNSUPPORTED } from './ignored-keys.ts';
import type { ComposeFile, ComposeService } from './model.ts';
import { findExposedHttpPort } from './ports.ts';

type Ignored = readonly [path: string, reason: string];

/** Names the keys that never have an effect. Those whose effect depends on other keys are named where they are converted. */
export function warnIgnored(
  file: ComposeFile,
  builds: ReadonlyMap<string, unknown>,
  warn: Warn,
): void {
  const services = Object.entries(file.services);
  const harmless = new Set(services.flatMap(([, service]) => harmlessKeys(service)));
  if (harmless.size > 0) {
    const names = harmless.has('container_name') ? "; services resolve by the service's name" : '';
    warn(
      `ignored, and not needed in a swarm: ${[...harmless].toSorted().join(', ')}${names}`,
      'ignored_like_docker',
    );
  }
  for (const [name, service] of services)
    for (const [key, reason] of ignoredOfService(service))
      if (!builds.has(name) || !BUILD_KEYS.includes(key))
        warn(`services.${name}.${key} is ignored: ${reason}`, 'ignored_like_docker');
  for (const [path, reason] of ignoredOfDefinitions(file))
    warn(`${path} is ignored: ${reason}`, 'ignored_like_docker');
}

function harmlessKeys(service: ComposeService): readonly string[] {
  const isUsed = (key: string) => key === 'expose' && findExposedHttpPort(service) !== undefined;
  const keys = HARMLESS.filter((key) => Object.hasOwn(service, key) && !isUsed(key));
  const hasProtocol = service.ports?.some((port) => typeof port === 'object' && port.app_protocol);
  return hasProtocol ? [...keys, 'app_protocol'] : keys;
}

function* ignoredOfService(service: ComposeService): Generator<Ignored> {
  for (const [key, reason] of Object.entries(IGNORED))
    if (Object.hasOwn(service, key) && (key !== 'build' || service.image)) yield [key, reason];
  for (const [name, { restart }] of Object.entries(service.depends_on ?? {}))
    if (restart) yield [`depends_on.${name}.restart`, 'an update replaces only its own tasks'];
  for (const [name, network] of Object.entries(service.networks ?? {}))
    for (const key of Object.keys(network ?? {}))
      if (key === 'ipv4_address' || key === 'ipv6_address')
        yield [
          `networks.${name}.${key}`,
          'for a fixed service address, set shoal.vip in deploy.labels',
        ];
      else if (key !== 'aliases' && key !== 'driver_opts')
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
