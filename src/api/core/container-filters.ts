/** The filters of `docker ps` that the engine would get wrong, because they concern a container's view (ADR 21). */
import { asList, asNumber, asObject, asText } from '../wire/json-values.ts';
import { booleanFilter, type Filters, matchesAny } from './filters.ts';

const TASK_LABEL = 'com.docker.swarm.task.id';
/** Matches `80`, `80/udp` and `8000-8080/tcp`. */
const PORT_RANGE = /^(\d+)(?:-(\d+))?(?:\/(\w+))?$/;

/** Returns the filters that remain for the engine. They include malformed ports, which it rejects. */
export function withoutViewFilters(filters: Filters): Filters {
  const rest = new Map(filters);
  for (const key of ['is-task', 'network', 'volume']) rest.delete(key);
  for (const key of ['publish', 'expose'])
    if (filters.get(key)?.every((value) => PORT_RANGE.test(value))) rest.delete(key);
  return rest;
}

/** @param listed Entries of `GET /containers/json`. @throws ApiError API_BAD_REQUEST */
export function selectViews(listed: readonly unknown[], filters: Filters): unknown[] {
  const isTask = booleanFilter(filters, 'is-task');
  return listed.filter((one) => {
    const { Labels, Mounts, Ports } = asObject(one);
    return (
      (isTask === undefined || isTask === TASK_LABEL in asObject(Labels)) &&
      matchesAny(filters, 'network', (ref) => isOnNetwork(one, ref)) &&
      matchesAny(filters, 'volume', (ref) => asList(Mounts).some((mount) => isMount(mount, ref))) &&
      matchesPorts(filters, asList(Ports))
    );
  });
}

/** As in Docker, a container passes `publish` and `expose` together if it passes either. */
export function matchesPorts(filters: Filters, ports: readonly unknown[]): boolean {
  if (!filters.has('publish') && !filters.has('expose')) return true;
  const matches = (key: string, member: string) =>
    (filters.get(key) ?? []).some((range) => {
      const [, first, last = first, protocol = 'tcp'] = PORT_RANGE.exec(range) ?? [];
      return ports.map(asObject).some((port) => {
        const number = asNumber(port[member]);
        return port['Type'] === protocol && number >= Number(first) && number <= Number(last);
      });
    });
  return matches('publish', 'PublicPort') || matches('expose', 'PrivatePort');
}

export const listedEndpoints = (listed: unknown) =>
  Object.entries(asObject(asObject(asObject(listed)['NetworkSettings'])['Networks']));

/** @param ref A network's name, or a prefix of its id. */
const isOnNetwork = (listed: unknown, ref: string) =>
  listedEndpoints(listed).some(
    ([name, one]) => name === ref || asText(asObject(one)['NetworkID']).startsWith(ref),
  );

/** @param ref A source or a target. Podman also takes both, joined by a colon. */
function isMount(mount: unknown, ref: string): boolean {
  const { Name, Source, Destination } = asObject(mount);
  return [Name || Source, Destination, `${Name || Source}:${Destination}`].includes(ref);
}
