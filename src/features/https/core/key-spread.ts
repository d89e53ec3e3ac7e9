/** Finds workers that get a site's private key only because the proxy runs everywhere by default. */

import { clusterOf, type ReadonlyState } from '../../../control/store/index.ts';
import { listWords } from '../../../health/problems/core/words.ts';
import { fitsPlacement } from '../../../model/constraint.ts';
import type { HttpSite } from '../../../model/https/http-routes.ts';
import { readLabel } from '../../../model/labels.ts';
import { isTerminal, type ServiceSpec } from '../../../model/service-model.ts';
import type { Labels, NodeObject } from '../../../model/swarm-model.ts';
import { isPlacedOn } from '../../../model/untrusted.ts';
import { listStoredProxies } from './managed-proxy.ts';

const fits = (node: NodeObject, task: ServiceSpec['task']) => fitsPlacement(node, task.placement);

/** Omits the nodes about which the admin has decided, with either value of the label or by placing the proxy there. */
function listDefaultHolders(state: ReadonlyState): NodeObject[] {
  const proxies = listStoredProxies(state).map(({ spec }) => spec.task);
  const isComing =
    proxies.length === 0 && readLabel('shoal.http.image', clusterOf(state).spec.labels) !== 'none';
  return [...state.rows('node')]
    .filter(
      ({ spec }) =>
        spec.role === 'worker' &&
        spec.availability !== 'drain' &&
        !('shoal.untrusted' in spec.labels),
    )
    .filter(
      (node) => isComing || proxies.some((task) => fits(node, task) && !isPlacedOn(node, task)),
    );
}

const needsKey = (labels: Labels) =>
  readLabel('shoal.http.host', labels) !== undefined &&
  readLabel('shoal.http.certificate', labels) !== 'none';

/** Warns once, when a service first needs a key: of the workers that it excludes, and of those behind NAT. */
export function warnOfKeySpread(
  state: ReadonlyState,
  { name, labels, task, mode }: ServiceSpec,
  stored: Labels,
  listNatPeers: () => readonly string[],
): string[] {
  if (!needsKey(labels) || needsKey(stored)) return [];
  const behindNat = new Set(listNatPeers());
  const isMeant = (node: NodeObject) => mode.kind === 'global' || isPlacedOn(node, task);
  const names = listDefaultHolders(state)
    .filter((node) => !fits(node, task) || (behindNat.has(node.id) && !isMeant(node)))
    .map(
      ({ id, description }) => description.hostname + (behindNat.has(id) ? ' (behind NAT)' : ''),
    );
  if (names.length === 0) return [];
  return [
    `the TLS key of ${name} also goes to the HTTP proxy on ${listWords(names.sort())}, even without a task of ${name} there: if a node could be stolen, run 'shoal node update --label-add shoal.untrusted=true NODE'`,
  ];
}

/** Returns those of the nodes that have the key of one of the sites, and run none of its tasks. */
export function listIdleHolders(
  state: ReadonlyState,
  sites: readonly HttpSite[],
  nodeIds: readonly string[],
): string[] {
  const wanted = new Set(nodeIds);
  const proxies = listStoredProxies(state);
  return listDefaultHolders(state).flatMap(({ id }) => {
    if (!wanted.has(id)) return [];
    const tasks = state
      .pick('task', state.tasksOnNode(id))
      .filter(({ desiredState }) => !isTerminal(desiredState));
    const running = new Set(tasks.map(({ serviceId }) => serviceId));
    const isIdle = sites.some(
      ({ routes }) => !routes.some(({ serviceId }) => running.has(serviceId)),
    );
    return isIdle && proxies.some((proxy) => running.has(proxy.id)) ? id : [];
  });
}
