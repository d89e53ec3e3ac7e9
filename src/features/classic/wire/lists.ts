import {
  asList,
  asNumber,
  asObject,
  asText,
  asTexts,
  type JsonValue,
} from '../../../api/wire/json-values.ts';
import { groupBy } from '../../../base/collections.ts';
import { parseJson } from '../../../base/json.ts';
import { isWildcardHostIp } from './claims.ts';

/** A node, as shown in answers about its containers. */
export interface ListOrigin {
  readonly id: string;
  readonly name: string;
  /** The address has no port. */
  readonly ip: string;
  /** `ip:port` */
  readonly address: string;
  readonly cpus: number;
  readonly memoryBytes: number;
  /** Labels of the node and its engine. */
  readonly labels: Readonly<Record<string, string>>;
}

/** An engine lists a port for both `0.0.0.0` and `::`, which become the same address here. */
const withoutDuplicates = (ports: readonly JsonValue[]) => [
  ...new Map(ports.map((port) => [JSON.stringify(port), port])).values(),
];

/** An entry of an engine's container list, with names as `node/name` and the node's address in ports. */
export function clusterContainer(one: unknown, { name, ip }: ListOrigin): JsonValue {
  const container = asObject(one);
  return {
    ...container,
    Names: asTexts(container['Names']).map((own) => `/${name}${own}`),
    Ports: withoutDuplicates(
      asList(container['Ports']).map((port) => {
        const { IP, ...rest } = asObject(port);
        return IP === undefined ? rest : { ...rest, IP: isWildcardHostIp(IP) ? ip : IP };
      }),
    ),
  };
}

/**
 * The docker CLI takes a name with a slash for a link, and from version 29 on it shows no name if all have one. So that
 * client also gets each container's name without the node. Older ones would prefer it to `node/name`.
 */
export function withNamesFor(userAgent: string, list: readonly JsonValue[]): readonly JsonValue[] {
  const major = Number(/^Docker-Client\/v?(\d{1,6})\./.exec(userAgent)?.[1] ?? 0);
  if (major < 29) return list;
  return list.map((container) => {
    const names = asTexts(container['Names']);
    const plain = names.flatMap((name) => /^\/[^/]+(\/[^/]+)$/.exec(name)?.[1] ?? []);
    return { ...container, Names: [...names, ...plain] };
  });
}

/** `GET /containers/{id}/json` with the classic Swarm's `Node` section. */
export function clusterInspect(inspected: unknown, origin: ListOrigin): JsonValue {
  const { id, name, ip, address, cpus, memoryBytes, labels } = origin;
  const container = asObject(inspected);
  const settings = asObject(container['NetworkSettings']);
  const ports = Object.entries(asObject(settings['Ports'])).map(([port, bindings]) => [
    port,
    Array.isArray(bindings)
      ? withoutDuplicates(
          bindings.map((one) => {
            const binding = asObject(one);
            return isWildcardHostIp(binding['HostIp']) ? { ...binding, HostIp: ip } : binding;
          }),
        )
      : bindings,
  ]);
  return {
    ...container,
    Node: {
      ID: id,
      IP: ip,
      Addr: address,
      Name: name,
      Cpus: cpus,
      Memory: memoryBytes,
      Labels: labels,
    },
    ...(settings['Ports'] === undefined
      ? {}
      : { NetworkSettings: { ...settings, Ports: Object.fromEntries(ports) } }),
  };
}

/** Sorts newest first. */
export function byCreation(a: JsonValue, b: JsonValue): number {
  return asNumber(b['Created']) - asNumber(a['Created']);
}

/** Lists each image once, with its tags on all nodes. */
export function mergeImages(lists: readonly unknown[]): JsonValue[] {
  const byId = groupBy(lists.flatMap(asList).map(asObject), (image) => asText(image['Id']));
  const merge = (first: JsonValue, other: JsonValue) => ({
    ...first,
    RepoTags: unique(first['RepoTags'], other['RepoTags']),
    RepoDigests: unique(first['RepoDigests'], other['RepoDigests']),
  });
  return Array.from(byId.values(), (copies) => copies.reduce(merge)).sort(byCreation);
}

const unique = (a: unknown, b: unknown) => [...new Set([...asTexts(a), ...asTexts(b)])];

/** Local volumes are listed per node, as `node/name`; those of other drivers once, by name. */
export function clusterVolumes(
  answers: readonly { origin: ListOrigin; value: unknown }[],
): JsonValue[] {
  const volumes = answers.flatMap(({ origin, value }) =>
    asList(asObject(value)['Volumes']).map((one) => {
      const volume = asObject(one);
      return volume['Driver'] === 'local'
        ? { ...volume, Name: `${origin.name}/${asText(volume['Name'])}` }
        : volume;
    }),
  );
  return [...new Map(volumes.map((one) => [asText(asObject(one)['Name']), one])).values()];
}

/** An engine's own networks, without the swarm's. */
export function classicLocalNetworks(value: unknown, { name }: ListOrigin): JsonValue[] {
  return asList(value).flatMap((one) => {
    const network = asObject(one);
    if (network['Scope'] !== 'local') return [];
    return [{ ...network, Name: `${name}/${asText(network['Name'])}` }];
  });
}

/** A line of a node's `GET /events`, with the node added; `undefined` for events of the swarm. */
export function clusterEvent(
  line: string,
  { id, name, ip, address }: ListOrigin,
): string | undefined {
  const parsed = parseJson(line);
  if (parsed === undefined) return undefined;
  const event = asObject(parsed);
  // Every node reports these; the manager that serves the request passes them on.
  if (event['scope'] === 'swarm') return undefined;
  const actor = asObject(event['Actor']);
  const from = asText(event['from']);
  return JSON.stringify({
    ...event,
    ...(from === '' ? {} : { from: `${from} node:${name}` }),
    Actor: {
      ...actor,
      Attributes: {
        ...asObject(actor['Attributes']),
        'node.name': name,
        'node.id': id,
        'node.addr': address,
        'node.ip': ip,
      },
    },
    node: { Name: name, Id: id, Addr: address, Ip: ip },
  });
}
