/** Finds the keys of custom certificates that go to an untrusted node, and are valid for names that are not placed there. */

import { groupBy } from '../../../base/collections.ts';
import { listSome } from '../../../base/list-some.ts';
import type { ReadonlyState } from '../../../control/store/index.ts';
import { listClaimedHosts } from '../../../model/https/http-routes.ts';
import type { ServiceSpec } from '../../../model/service-model.ts';
import { isPlacedOn, isUntrusted } from '../../../model/untrusted.ts';
import { hasHostName } from '../../../model/update-config.ts';
import { findOwnCertificate, listOwnSites } from './own-certificates.ts';

const NAMED_MAX = 4;

/** Returns, by hostname, the names of all certificates with its custom key. A wildcard is one name. */
function mapKeyNames(state: ReadonlyState): Map<string, ReadonlySet<string>> {
  const sites = listOwnSites(state).flatMap(({ host, certificate }) =>
    certificate ? { host, ...certificate } : [],
  );
  return new Map(
    [...groupBy(sites, ({ keyPem }) => keyPem).values()].flatMap((group) => {
      const names = new Set(group.flatMap((site) => site.names));
      return group.map(({ host }) => [host, names] as const);
    }),
  );
}

/**
 * Warns of the first untrusted node on which the service's key could pose as another name, served or not.
 *
 * @param spec Is not stored yet.
 */
export function warnOfWideKey(state: ReadonlyState, { name, labels, task }: ServiceSpec): string[] {
  const certificate = findOwnCertificate(state, labels);
  if (certificate === undefined) return [];
  const nodes = [...state.rows('node')].filter((one) => isUntrusted(one) && isPlacedOn(one, task));
  if (nodes.length === 0) return [];
  const covered = new Set([
    ...certificate.names,
    ...listOwnSites(state).flatMap((site) =>
      site.certificate?.keyPem === certificate.keyPem && site.serviceName !== name
        ? site.certificate.names
        : [],
    ),
  ]);
  const own = listClaimedHosts(labels);
  const rest = [...state.rows('service')].flatMap(({ spec, pendingDelete }) =>
    spec.name === name || pendingDelete || !hasHostName(spec) ? [] : spec,
  );
  // Each node costs a pass over all services. The note in `status` covers the rest.
  for (const node of nodes.slice(0, NAMED_MAX)) {
    const listHosts = (isPlaced: boolean) =>
      rest.flatMap((one) =>
        isPlacedOn(node, one.task) === isPlaced ? listClaimedHosts(one.labels) : [],
      );
    // A hostname is placed on a node only if all its services are.
    const placed = new Set([...own, ...listHosts(true)]);
    for (const host of listHosts(false)) placed.delete(host);
    const others = covered
      .values()
      .filter((one) => !placed.has(one))
      .toArray();
    if (others.length > 0 && own.some((host) => placed.has(host)))
      return [
        `the TLS key of ${name} goes to the untrusted node ${node.description.hostname}, and is also valid for ${listSome(others, NAMED_MAX)}: give ${name} a certificate for its own names only, or remove shoal.http.certificate to have one ordered`,
      ];
  }
  return [];
}

/** An untrusted node has the key of `host`, with which it could pose as `other`. */
export interface WideKey {
  readonly nodeId: string;
  readonly host: string;
  readonly other: string;
}

/**
 * Returns at most one key for each node.
 *
 * @param served The hostnames that the swarm serves.
 * @param placed Those of each untrusted node.
 */
export function findWideKeys(
  state: ReadonlyState,
  served: readonly string[],
  placed: ReadonlyMap<string, { readonly hosts: ReadonlySet<string> }>,
): WideKey[] {
  if (placed.size === 0) return [];
  const keyNames = mapKeyNames(state);
  const byWildcard = groupBy(served, (host) => host.replace(/^[^.]+\./, '*.'));
  const exact = new Set(served);
  return [...placed].flatMap(([nodeId, { hosts }]) => {
    for (const host of hosts)
      for (const name of keyNames.get(host) ?? []) {
        const other = (exact.has(name) ? [name] : byWildcard.get(name))?.find(
          (one) => !hosts.has(one),
        );
        if (other !== undefined) return { nodeId, host, other };
      }
    return [];
  });
}
