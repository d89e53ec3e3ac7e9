/** Compares what a node has received with what the swarm still uses. */

import { compareText } from '../../base/collections.ts';
import type { Manager } from '../../control/index.ts';
import type { ReadonlyState } from '../../control/store/index.ts';
import {
  EXPOSURE_KINDS,
  type ExposedItem,
  type Exposure,
  toDroppedKey,
} from '../../model/exposure.ts';
import { readRoutes, toRoutedServices } from '../../model/https/http-routes.ts';
import type { FileTarget } from '../../model/service-model.ts';
import { SwarmError } from '../../model/swarm-error.ts';
import type { Labels } from '../../model/swarm-model.ts';
import { ExposureRecorder } from './manager.ts';
import type { Use, Uses } from './uses.ts';

/** `status` mentions a removal for this long, because most removed nodes were not stolen. */
const NOTE_MS = 7 * 86_400_000;

export interface HeldItem {
  readonly kind: Exclude<ExposedItem['kind'], 'unrecorded' | 'removal' | 'departure'>;
  readonly name: string;
  /** An `unserved` certificate is still valid. The swarm cannot know whether a `retired` value is. */
  readonly state: 'current' | 'unserved' | 'retired';
  readonly services: readonly string[];
  /** The variables and configs of `settings`. */
  readonly parts?: readonly string[];
  /** The node has not received this item, but the same value as that one. */
  readonly sameAs?: { readonly kind: HeldItem['kind']; readonly name: string };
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

/** The item is a secret with the value of another item, and no task mounts it. */
const isSpareCopy = ({ kind, sameAs, services }: HeldItem) =>
  kind === 'secret' && sameAs !== undefined && services.length === 0;

const isAt = ({ credential: { item } }: Use, { kind, name }: ExposedItem) =>
  item.kind === kind && item.name === name;

/**
 * Many services share a setting such as `NODE_ENV=production`. It is followed to their settings only once it has
 * changed in its own service, as a password would.
 */
function listRelevantUses(row: ExposedItem, uses: Uses): readonly Use[] {
  const all = uses.find(row);
  const isKept = all.some(
    (use) => isAt(use, row) && use.credential.isPlain && use.credential.part === row.part,
  );
  return isKept ? all.filter((use) => isAt(use, row) || !use.credential.isPlain) : all;
}

/** Returns each use of a value that the node has received, and the values that have none. */
function listHeld(rows: readonly Exposure[], uses: Uses): HeldItem[] {
  type Line = Pick<HeldItem, 'kind' | 'name' | 'state' | 'sameAs'>;
  const held = new Map<string, { line: Line; services: Set<string>; parts: Set<string> }>();
  const add = (line: Line, service: string | undefined, part: string | undefined) => {
    const create = () => ({ line, services: new Set<string>(), parts: new Set<string>() });
    const entry = held.getOrInsertComputed(`${line.kind} ${line.name} ${line.state}`, create);
    if (line.sameAs === undefined) entry.line = line;
    if (service !== undefined) entry.services.add(service);
    if (part !== undefined) entry.parts.add(part);
  };
  for (const row of rows.flatMap((one) => uses.convert(one))) {
    const { kind, name } = row;
    if (kind === 'unrecorded' || kind === 'removal' || kind === 'departure') continue;
    const found = listRelevantUses(row, uses);
    // An ordered certificate without a use has expired, or was revoked.
    if (found.length === 0 && kind !== 'certificate')
      add({ kind, name, state: 'retired' }, undefined, row.part);
    for (const use of found) {
      const { item, part } = use.credential;
      const state = use.isUnserved ? 'unserved' : 'current';
      const line = { kind: item.kind as HeldItem['kind'], name: item.name, state } as const;
      add(isAt(use, row) ? line : { ...line, sameAs: { kind, name } }, use.service, part);
    }
  }
  // A secret that only a label names can be removed once the other steps have replaced that label.
  const rank = (item: HeldItem) =>
    isSpareCopy(item) ? EXPOSURE_KINDS.length : EXPOSURE_KINDS.indexOf(item.kind);
  return Array.from(held.values(), ({ line, services, parts }) => ({
    ...line,
    services: [...services],
    ...(parts.size > 0 && { parts: [...parts].sort() }),
  })).sort((a, b) => rank(a) - rank(b) || compareText(a.name, b.name));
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
    ...manager.nodes().map(({ id, description: { hostname }, hasLeft = false }) => ({
      id,
      hostname,
      hasLeft,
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

/** Returns the hostnames of the nodes that were lately removed, and had credentials that are still valid. */
export function listExposedRemovals(manager: Manager): string[] {
  const { group } = manager;
  const { state } = group.replica;
  const rows = [...state.rows('exposure')];
  const recent = rows.filter(
    ({ kind, atMs }) =>
      (kind === 'removal' || kind === 'departure') && group.nowMs() - atMs < NOTE_MS,
  );
  if (recent.length === 0) return [];
  const uses = manager.feature(ExposureRecorder).findUses();
  const removed = new Set(recent.flatMap(({ nodes }) => nodes));
  // Most variables and configs have no password.
  const isValid = (row: ExposedItem) =>
    uses.find(row).some(({ credential }) => row.kind !== 'settings' || !credential.isPlain);
  const holders = new Set(
    rows
      .filter(({ nodes }) => nodes.some((id) => removed.has(id)))
      .flatMap((row) => (uses.convert(row).some(isValid) ? row.nodes : [])),
  );
  return recent.flatMap(({ name, nodes }) => (nodes.some((id) => holders.has(id)) ? name : []));
}
