import { MultiMap } from '../../base/collections.ts';
import type { ServiceSpecJson } from '../client/docker-json.ts';
import type { StackService } from '../compose/convert.ts';

/** This many names of 63 characters fit into the 8 KiB that proxies allow a header. */
const NAMES_MAX = 120;

function listSources({ spec }: StackService): string[] {
  const { Mounts } = (spec['TaskTemplate'] as ServiceSpecJson['TaskTemplate']).ContainerSpec;
  return (Mounts ?? []).flatMap(({ Source, ReadOnly }) => (Source && !ReadOnly ? Source : []));
}

/** Returns a function that names the file's other services that write to one of a service's volumes or bind mounts. */
export function indexSharers(services: readonly StackService[]) {
  const writers = new MultiMap<string, string>();
  for (const service of services)
    for (const source of listSources(service))
      if (writers.get(source).size <= NAMES_MAX) writers.set(source, service.name);
  return (service: StackService): string[] => {
    const names = new Set(listSources(service).flatMap((source) => [...writers.get(source)]));
    names.delete(service.name);
    return [...names].slice(0, NAMES_MAX);
  };
}
