/** Adds a size limit to container logs that would otherwise have none (ADR 85). */
import type { RuntimeTask } from '../../core/runtime.ts';

export type LogDriver = NonNullable<RuntimeTask['logDriver']>;

/** The same limits as Docker's `local` driver. */
const DOCKER_ROTATION = { 'max-size': '20m', 'max-file': '5' };
/** Podman keeps a single file, and empties it at the limit. */
const PODMAN_LIMIT = { 'max-size': '100m' };
/** The empty name selects the engine's default driver. */
const FILE_DRIVERS = ['', 'json-file', 'k8s-file'];

export const mayBeUnbounded = ({ name, options }: LogDriver): boolean =>
  FILE_DRIVERS.includes(name) && options?.['max-size'] === undefined;

/** Docker merges its default options only into containers that use its default driver. */
export function withDockerRotation(service: LogDriver, engine: LogDriver): LogDriver {
  const name = service.name || engine.name;
  const options = { ...(name === engine.name && engine.options), ...service.options };
  if (name !== 'json-file' || options['max-size'] !== undefined) return service;
  return { name, options: { ...DOCKER_ROTATION, ...options } };
}

/** Podman's other drivers ignore the limit. @param configs The contents of its `containers.conf` files. */
export function withPodmanLimit(service: LogDriver, configs: readonly string[]): LogDriver {
  const hasOwnLimit = configs
    .flatMap((config) => config.split('\n'))
    .some((line) => /^(?:containers\.)?["']?log_size_max["']?\s*=/.test(line.trim()));
  return hasOwnLimit ? service : { ...service, options: { ...PODMAN_LIMIT, ...service.options } };
}
