/** Compares what a node has received with what the swarm still uses. */

import { compareText } from '../../base/collections.js';
import type { Manager } from '../../control/index.js';
import type { ReadonlyState } from '../../control/store/index.js';
import {
  EXPOSURE_KINDS,
  type ExposedItem,
  type Exposure,
  toDroppedKey,
} from '../../model/exposure.js';
import { readRoutes, toRoutedServices } from '../../model/https/http-routes.js';
import type { FileTarget } from '../../model/service-model.js';
import { SwarmError } from '../../model/swarm-error.js';
import { type Labels, NODE_LEFT_MESSAGE } from '../../model/swarm-model.js';
import type { ItemUse } from './items.js';
import { ExposureRecorder } from './manager.js';

/** `status` mentions a removal for this long, because most removed nodes were not stolen. */
const NOTE_MS = 7 * 86_400_000;

export interface HeldItem {
  readonly kind: Exclude<ExposedItem['kind'], 'unrecorded' | 'removal' | 'departure'>;
  readonly name: string;
  /** An `unserved` certificate is still valid. The swarm cannot know whether a `retired` value is. */
  readonly state: 'current' | 'unserved' | 'retired';
  readonly services: readonly string[];
  /** A current secret has its labels, and its files by service. */
  readonly labels?: Labels;
  readonly files?: Readonly<Record<string, readonly FileTarget[]>>;
}

/** An entry in the response of `GET /shoal/v1/exposure/NODE`. */
export interface ExposureReport {
  readonly id: string;
  readonly hostname: string;
  readonly hasLeft: boolean;
  /** False if the node is older than the record, which then lacks the tasks that were deleted before it began. */
  readonly isComplete: boolean;
  readonly items: readonly HeldItem[];
}

function listHeld(rows: readonly Exposure[], uses: ReadonlyMap<string, ItemUse>): HeldItem[] {
  const held = new Map<string, HeldItem>();
  for (const { kind, key, name } of rows) {
    if (kind === 'unrecorded' || kind === 'removal' || kind === 'departure') continue;
    const use = uses.get(key);
    // The certificate has expired, or was revoked.
    if (kind === 'certificate' && use === undefined) continue;
    const state = use === undefined ? 'retired' : use.isUnserved ? 'unserved' : 'current';
    const line = `${kind} ${name} ${state}`;
    const services = [...(held.get(line)?.services ?? []), ...(use?.services ?? [])];
    held.set(line, { kind, name, state, services });
  }
  const rank = ({ kind }: HeldItem) => EXPOSURE_KINDS.indexOf(kind);
  return [...held.values()].sort((a, b) => rank(a) - rank(b) || compareText(a.name, b.name));
}

function withSecret(state: ReadonlyState, item: HeldItem): HeldItem {
  const secret = state.row('secret', state.secretByName(item.name) ?? '');
  if (item.kind !== 'secret' || item.state !== 'current' || secret === undefined) return item;
  const files = item.services.map((name) => {
    const { secrets = [] } =
      state.row('service', state.serviceByName(name) ?? '')?.spec.task.container ?? {};
    return [name, secrets.flatMap(({ secretId, file }) => (secretId === secret.id && file) || [])];
  });
  return { ...item, labels: secret.spec.labels, files: Object.fromEntries(files) };
}

/** Adds the services whose labels name the secrets of a custom certificate or a password file. */
function withSites(state: ReadonlyState, item: HeldItem): HeldItem {
  const { kind, name } = item;
  if ((kind !== 'custom_tls' && kind !== 'accounts') || item.state !== 'current') return item;
  const routes = toRoutedServices(state.rows('service'))
    .flatMap(readRoutes)
    .filter(({ host, auth, certificate }) =>
      kind === 'accounts' ? auth === name : host === name && typeof certificate !== 'string',
    );
  return { ...item, services: [...new Set(routes.map(({ serviceName }) => serviceName))] };
}

/**
 * @param ref An id, its prefix, or a hostname, which a removed node may share with its successor.
 * @throws SwarmError `SWARM_NOT_FOUND`.
 */
export function reportExposure(manager: Manager, ref: string): ExposureReport[] {
  const { state } = manager.group.replica;
  const rows = manager.feature(ExposureRecorder).list();
  const nodes = [
    ...rows
      .filter(({ kind }) => kind === 'removal' || kind === 'departure')
      .map(({ kind, name, nodes: [id = ''] }) => ({
        id,
        hostname: name,
        hasLeft: kind === 'departure',
      }))
      .filter(({ id }) => state.row('removed', id) ?? state.row('exposure', toDroppedKey(id))),
    ...manager.nodes().map(({ id, description: { hostname }, stateMessage }) => ({
      id,
      hostname,
      hasLeft: stateMessage === NODE_LEFT_MESSAGE,
    })),
  ];
  // A node chooses its hostname, so an id takes precedence.
  const field = nodes.some(({ id }) => id === ref) ? 'id' : 'hostname';
  const named = nodes.filter((node) => node[field] === ref);
  const found = named.length > 0 ? named : nodes.filter(({ id }) => ref && id.startsWith(ref));
  if (found.length === 0)
    throw new SwarmError({ code: 'SWARM_NOT_FOUND', kind: 'node', ref }, `no such node: ${ref}`);
  const uses = manager.feature(ExposureRecorder).findUses();
  return found.map((node) => {
    const own = rows.filter((row) => row.nodes.includes(node.id));
    const isComplete = own.every(({ kind }) => kind !== 'unrecorded');
    return {
      ...node,
      isComplete,
      items: listHeld(own, uses).map((item) => withSites(state, withSecret(state, item))),
    };
  });
}

/** Returns the hostnames of the nodes that were lately removed without leaving, and had credentials that are still valid. */
export function listExposedRemovals(manager: Manager): string[] {
  const { group } = manager;
  const { state } = group.replica;
  const rows = [...state.rows('exposure')];
  const recent = rows.filter(
    ({ kind, atMs }) => kind === 'removal' && group.nowMs() - atMs < NOTE_MS,
  );
  if (recent.length === 0) return [];
  const uses = manager.feature(ExposureRecorder).findUses();
  // Most environments and configs have no password.
  const holders = new Set(
    rows.flatMap(({ kind, key, nodes }) => (kind !== 'settings' && uses.has(key) ? nodes : [])),
  );
  return recent.flatMap(({ name, nodes }) => (nodes.some((id) => holders.has(id)) ? name : []));
}
