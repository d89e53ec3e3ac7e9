/** These functions find what a user means in the list of all volumes and pins. */

import { compareNames } from '../../../base/compare-names.ts';
import { refusedWith, usage } from '../../../cli/error.ts';
import { findNode } from '../../../cli/node-reference.ts';
import { readMark, type VolumeRuntime } from '../../../model/data-identity.ts';
import { isVolumeName } from '../../../model/pins.ts';
import {
  INCOMING_PREFIX,
  isAnonymous,
  type NodeVolume,
  type SwarmVolumes,
} from '../../../model/volumes.ts';

export type VolumeNode = SwarmVolumes['nodes'][number];
export type ListedPin = SwarmVolumes['pins'][number];

export interface Choice {
  readonly node?: string;
  readonly runtime?: VolumeRuntime;
}

export interface Located {
  readonly node: VolumeNode;
  readonly volume: NodeVolume;
}

export const refusal = (message: string) => refusedWith(409, message);

export const nameReplica = ({ service, slot }: Pick<ListedPin, 'service' | 'slot'>) =>
  `${service}.${slot}`;

export const nameReplicas = (pins: readonly ListedPin[]) => pins.map(nameReplica).join(', ');

export const listPins = ({ pins }: SwarmVolumes, nodeId: string, name: string) =>
  pins.filter((pin) => pin.nodeId === nodeId && pin.data.includes(name));

/** Returns the node, unless its volumes are unknown. */
export function requireAnswer(node: VolumeNode): VolumeNode {
  if (node.error === undefined) return node;
  throw refusal(`the volumes of node ${node.hostname} cannot be reached: ${node.error}`);
}

const ENGINE_UNREACHABLE = 'its container engine does not answer';

/** Returns why the node may have volumes that it has not listed. */
export const explainGap = ({ error, isEngineAway }: VolumeNode) =>
  error ?? (isEngineAway ? ENGINE_UNREACHABLE : undefined);

/** Precedes each statement that the node lacks a volume. */
export function requireEngine({ hostname, isEngineAway }: VolumeNode): void {
  if (isEngineAway)
    throw refusal(
      `the volumes of node ${hostname} are unknown, because ${ENGINE_UNREACHABLE}: start it`,
    );
}

export function checkVolumeName(name: string): void {
  if (!isVolumeName(name))
    throw usage(`'${name}' is not a volume name: use letters, digits, '_', '.' and '-'`);
}

/** A host that has joined again has left a node of the same name, which is down. The name means the one that answers. */
export function findAnswering({ nodes }: SwarmVolumes, reference: string): VolumeNode {
  const answering = nodes.filter(({ error }) => error === undefined);
  const isAnswering = answering.some(({ hostname }) => hostname === reference);
  return findNode(isAnswering ? answering : nodes, reference);
}

/** Returns the node that `--node` names, or else the only one on which the volume is pinned, or else the only one that has it. */
export function chooseVolumeNode(
  all: SwarmVolumes,
  name: string,
  choice: Choice,
): VolumeNode | undefined {
  if (choice.node !== undefined) return requireAnswer(findAnswering(all, choice.node));
  const pins = all.pins.filter(({ data }) => data.includes(name));
  const holders = all.nodes.filter(({ id, volumes }) =>
    pins.length > 0
      ? pins.some(({ nodeId }) => nodeId === id)
      : volumes.some((one) => one.name === name),
  );
  const lost = pins.filter(({ nodeId }) => !all.nodes.some(({ id }) => id === nodeId));
  const hostnames = [...new Set([...holders, ...lost].map(({ hostname }) => hostname))];
  if (holders.length > 1 || lost.length > 0)
    throw usage(
      `volume ${name} is on ${hostnames.sort(compareNames).join(', ')}${lost.length > 0 ? ', which includes a node that was removed' : ''}: pass --node to choose which copy to use`,
    );
  // A node can list any name, and would then receive an import or supply an export.
  if (pins.length === 0 && holders[0]?.isUntrusted)
    throw usage(
      `only the untrusted node ${holders[0].hostname} reports a volume ${name}: pass --node to choose that node or another`,
    );
  return holders[0] && requireAnswer(holders[0]);
}

export function findOnNode(node: VolumeNode, name: string, { runtime }: Choice) {
  const [volume, other] = node.volumes.filter(
    (one) => one.name === name && one.runtime === (runtime ?? one.runtime),
  );
  if (other === undefined) return volume;
  throw usage(
    `containers and host tasks each have a volume ${name} on that node: pass --runtime engine or --runtime host`,
  );
}

export function locate(all: SwarmVolumes, name: string, choice: Choice): Located {
  const node = chooseVolumeNode(all, name, choice);
  const volume = node && findOnNode(node, name, choice);
  if (node !== undefined && volume !== undefined) return { node, volume };
  if (node !== undefined && choice.runtime !== 'host') requireEngine(node);
  const where = node ? `node ${node.hostname} has no` : 'no reachable node has a';
  throw usage(`${where} volume '${name}': see 'shoal volume ls'`);
}

/** A pinned replica such as `db.1`, or a service with one such replica, stands for its only volume, and by default for its node. */
export function resolveReplica<Options extends Choice>(
  all: SwarmVolumes,
  reference: string,
  options: Options,
): readonly [name: string, options: Options] {
  const pins = findPins(all, reference);
  const [pin] = pins;
  const isVolume = all.nodes.some(
    ({ volumes, isUntrusted }) => !isUntrusted && volumes.some(({ name }) => name === reference),
  );
  if (pin === undefined || isVolume) return [reference, options];
  if (pins.length > 1)
    throw usage(
      `'${reference}' is ambiguous, and matches ${nameReplicas(pins)}: name one of these replicas`,
    );
  const names = pin.data.filter(isVolumeName);
  const [name] = names;
  if (name === undefined || names.length > 1)
    throw usage(`${reference} has ${names.length} volumes: choose one from 'shoal volume ls'`);
  const isMember = all.nodes.some(({ id }) => id === pin.nodeId);
  return [name, { ...(isMember && { node: pin.nodeId }), ...options }];
}

/** A reference is a replica such as `db.2`, or a service. */
export const findPins = ({ pins }: SwarmVolumes, reference: string) =>
  pins.filter((pin) => nameReplica(pin) === reference || pin.service === reference);

/**
 * Returns the pins that a reference to a replica or a volume means, with all that share a volume with them. These can
 * change their node only together.
 */
export function findGroup(all: SwarmVolumes, reference: string, from?: string): ListedPin[] {
  const replicas = findPins(all, reference);
  const named = (
    replicas.length > 0 ? replicas : all.pins.filter(({ data }) => data.includes(reference))
  ).filter(
    ({ nodeId, hostname }) => from === undefined || from === hostname || nodeId.startsWith(from),
  );
  if (new Set(named.map(({ nodeId }) => nodeId)).size > 1 || (replicas.length && named.length > 1))
    throw usage(
      `'${reference}' is ambiguous, and matches ${nameReplicas(named)}: name one of these replicas`,
    );
  const group = new Set(named);
  // The iteration includes what is added meanwhile.
  for (const { nodeId, data } of group)
    for (const name of data.filter(isVolumeName))
      for (const pin of listPins(all, nodeId, name)) group.add(pin);
  return [...group];
}

export interface VolumeRow {
  readonly name: string;
  readonly node: string;
  /** `runtime` is absent for the data of a pin that was not found. */
  readonly runtime?: VolumeRuntime;
  readonly state: string;
  readonly pinnedBy: readonly string[];
  readonly usedBy: readonly string[];
}

/** Returns a row for each volume, and for each pin whose data is not among them. */
export function listRows(all: SwarmVolumes, withAnonymous: boolean): VolumeRow[] {
  const rows: VolumeRow[] = all.nodes.flatMap(({ id, hostname, volumes }) =>
    volumes
      .filter(({ name }) => withAnonymous || !isAnonymous(name))
      .map((volume) => ({
        name: volume.name,
        node: hostname,
        runtime: volume.runtime,
        state: describeVolume(all, id, volume),
        pinnedBy: listPins(all, id, volume.name).map(nameReplica),
        usedBy: volume.users,
      })),
  );
  const nodes = new Map(all.nodes.map((node) => [node.id, node]));
  for (const pin of all.pins) {
    const node = nodes.get(pin.nodeId);
    for (const name of pin.data.length > 0 ? pin.data : ['-']) {
      if (node?.volumes.some((volume) => volume.name === name)) continue;
      const kind = name.startsWith('/') ? 'bind mount' : isVolumeName(name) ? 'missing' : '-';
      const isUnknown = node?.error !== undefined || (kind === 'missing' && node?.isEngineAway);
      const state = node === undefined ? 'node removed' : isUnknown ? 'unknown' : kind;
      const pinnedBy = [nameReplica(pin)];
      rows.push({ name, node: node?.hostname ?? pin.hostname, state, pinnedBy, usedBy: [] });
    }
  }
  return rows.sort((a, b) => compareNames(a.name, b.name) || compareNames(a.node, b.node));
}

function describeVolume(all: SwarmVolumes, nodeId: string, volume: NodeVolume): string {
  const { name, users, isEmpty } = volume;
  if (users.length > 0) return 'in use';
  if (name.startsWith(INCOMING_PREFIX)) return 'incomplete';
  if (all.pins.some((pin) => pin.movedFrom === nodeId && pin.data.includes(name)))
    return 'source of a move';
  if (readMark(volume)?.superseded) return 'old copy';
  return isEmpty ? 'empty' : 'not in use';
}
