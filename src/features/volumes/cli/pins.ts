import type { AgentClient } from '../../../cli/client/agent-client.ts';
import { usage } from '../../../cli/error.ts';
import { askUser } from '../../../cli/prompt.ts';
import { warn } from '../../../cli/warn.ts';
import {
  compareVersions,
  describeWait,
  readMark,
  toDiskWait,
} from '../../../model/data-identity.ts';
import { isClaimOf, isVolumeName } from '../../../model/pins.ts';
import type { SwarmVolumes } from '../../../model/volumes.ts';
import { checkNodeData } from '../core/data-copies.ts';
import { warnIfExcluded } from './excluded-node.ts';
import {
  type Choice,
  findAnswering,
  findGroup,
  findPins,
  type ListedPin,
  type Located,
  listPins,
  locate,
  nameReplica,
  nameReplicas,
  refusal,
  type VolumeNode,
} from './inventory.ts';
import { RemoteVolume } from './transfer.ts';

interface Forced extends Choice {
  readonly force?: boolean;
}

async function confirm(consequence: string, { force }: Forced): Promise<void> {
  if (force) return;
  if (!process.stdin.isTTY) throw usage(`${consequence}: pass --force to confirm that`);
  if (!/^y(es)?$/i.test(await askUser(`${consequence}. Continue? [y/N] `)))
    throw refusal('nothing was changed, because you did not confirm: answer y, or pass --force');
}

export async function releasePins(
  client: AgentClient,
  all: SwarmVolumes,
  [reference]: readonly [string],
  options: Forced,
): Promise<void> {
  const pins = findGroup(all, reference);
  const [first] = pins;
  if (first === undefined)
    throw usage(`'${reference}' is not pinned to a node: see 'shoal volume ls'`);
  const names = nameReplicas(pins);
  // The store refuses a member that runs, so the majority consists of the others.
  if (pins.length > 1 || !first.hasPeers)
    await confirm(
      `${names} may then start on another node, without the data on ${first.hostname}`,
      options,
    );
  const changes = pins.map(({ service, slot }) => ({ service, slot }));
  await client.call('POST', '/shoal/v1/pins', changes);
  console.log(`Released ${names}. The data on ${first.hostname} stays there.`);
}

export async function setPins(
  client: AgentClient,
  all: SwarmVolumes,
  [reference, target]: readonly [string, string],
  options: Forced,
): Promise<void> {
  const node = findAnswering(all, target);
  const group = findPins(all, reference).length > 0 ? findGroup(all, reference) : [];
  if (group.length === 0 && (await acceptGlobal(client, reference, node, options))) return;
  const replicas = group.length > 0 ? group : [parseReplica(reference)];
  const names = new Set(group.flatMap(({ data }) => data)).values().filter(isVolumeName).toArray();
  if (group[0]?.nodeId !== node.id) {
    const [other] = names
      .flatMap((name) => listPins(all, node.id, name))
      .filter((pin) =>
        group.some((one) => one.service === pin.service && `${one.data}` === `${pin.data}`),
      );
    if (other !== undefined)
      throw refusal(
        `the volumes on ${node.hostname} belong to ${nameReplica(other)}: choose another node`,
      );
  }
  await warnIfExcluded(client, replicas, node);
  const loss = describeLoss(group, node);
  const doubt = loss ?? describeDoubt(all, group, node);
  // Scripts that import a backup and pin the replica there need no flag.
  if (doubt !== undefined && (loss || process.stdin.isTTY)) await confirm(doubt, options);
  else if (doubt !== undefined) warn(doubt, 'data_location');
  await acceptLostDisks(
    client,
    group.flatMap(({ data }) => data),
    node,
    options,
  );
  const changes = replicas.map(({ service, slot }) => ({ service, slot, nodeId: node.id }));
  await client.call('POST', '/shoal/v1/pins', changes);
  console.log(`Pinned ${replicas.map(nameReplica).join(', ')} to ${node.hostname}.`);
  const service = replicas[0]?.service;
  if (group.length === 0 && (await client.find(`/services/${service}`)) === undefined)
    warn(
      `service ${service} does not exist yet; the pin applies once it is created`,
      'not_there_yet',
    );
}

/** Makes the node forget the unmounted disks of these mounts. Returns whether there were any. */
async function acceptLostDisks(
  client: AgentClient,
  sources: readonly string[],
  node: VolumeNode,
  options: Forced,
): Promise<boolean> {
  const lost = node.lostDisks?.filter(({ source }) => sources.includes(source)) ?? [];
  if (lost.length === 0) return false;
  const facts = lost.map((one) => describeWait(toDiskWait(one))).join('; ');
  await confirm(`on ${node.hostname} ${facts}, so what is there now becomes the data`, options);
  const path = `/shoal/v1/nodes/${node.id}/node-volumes/forget-disks`;
  await client.call(
    'POST',
    path,
    lost.map(({ source }) => source),
  );
  return true;
}

/** A global service has no pins, but its backups fail for a lost disk too. */
async function acceptGlobal(client: AgentClient, item: string, node: VolumeNode, options: Forced) {
  if (node.lostDisks === undefined) return false;
  const [name = ''] = item.split('.');
  const { Spec } = (await client.find(`/services/${encodeURIComponent(name)}`)) ?? {};
  if (Spec?.Mode?.Global === undefined) return false;
  const sources = (Spec.TaskTemplate.ContainerSpec?.Mounts ?? []).flatMap(
    ({ Source }) => Source ?? [],
  );
  if (!(await acceptLostDisks(client, sources, node, options))) return false;
  console.log(`Accepted the data of ${name} on ${node.hostname}.`);
  return true;
}

/** Returns what the replicas would lack on the node. Data that a user has put there, as by an import, needs no confirmation. */
function describeLoss(group: readonly ListedPin[], node: VolumeNode) {
  const find = (name: string) => node.volumes.find((one) => one.name === name && !one.isEmpty);
  const waits = group.flatMap((pin) => checkNodeData(pin, node) ?? []);
  const stale = waits.find(({ reason }) => reason === 'superseded' || reason === 'older');
  if (stale !== undefined)
    return `on ${node.hostname} ${describeWait(stale)}, so the later writes would be missing`;
  const isHome = group[0]?.nodeId === node.id;
  const isRunning = (name: string) =>
    isHome && node.volumes.some((one) => one.name === name && one.users.length > 0);
  const names = new Set(group.flatMap(({ data }) => data)).values().filter(isVolumeName).toArray();
  const missing = names.filter((name) => find(name) === undefined && !isRunning(name));
  return missing.length === 0
    ? undefined
    : `${missing.join(', ')} has no known data on ${node.hostname}, and this command copies none, unlike 'shoal volume move'`;
}

/** An import has no history that could be compared with that of the replica's own copy. */
function describeDoubt({ nodes }: SwarmVolumes, [pin]: readonly ListedPin[], node: VolumeNode) {
  const home = nodes.find(({ id }) => id === pin?.nodeId);
  if (pin === undefined || home === undefined || home === node) return undefined;
  const other = checkNodeData(pin, node);
  if (other?.reason !== 'foreign' || checkNodeData(pin, home) !== undefined) return undefined;
  return `${home.hostname} has the data on which ${nameReplica(pin)} last ran, and volume ${other.volume} on ${node.hostname} may lack the latest writes`;
}

function parseReplica(reference: string) {
  const [, service, slot] = /^([a-zA-Z0-9][\w-]{0,62})\.([1-9]\d{0,5})$/.exec(reference) ?? [];
  if (service !== undefined) return { service, slot: Number(slot) };
  throw usage(
    `'${reference}' is not pinned to a node yet: name a replica as SERVICE.NUMBER, such as db.1`,
  );
}

export async function removeVolumes(
  client: AgentClient,
  all: SwarmVolumes,
  [names]: readonly [readonly string[]],
  options: Forced,
): Promise<void> {
  if (client.staleMs !== undefined)
    throw refusal(
      'the managers have no quorum, so the pins may be out of date: restore the quorum first',
    );
  const located = Array.from(new Set(names), (name) => locate(all, name, options));
  for (const one of options.force ? [] : located) {
    const need = explainNeed(all, one);
    if (need !== undefined) throw refusal(`${need}, or pass --force to delete it anyway`);
  }
  for (const { node, volume } of located) {
    await new RemoteVolume(client, node, volume).remove();
    console.log(volume.name);
  }
}

/** Returns why a replica may still need the volume: it is its newest copy, or the only sound one. */
export function explainNeed(all: SwarmVolumes, { node, volume }: Located): string | undefined {
  const { name } = volume;
  const mark = readMark(volume);
  for (const pin of all.pins) {
    const replica = nameReplica(pin);
    const claim = pin.claims?.find((one) => isClaimOf(one, volume));
    if (pin.nodeId === node.id && (pin.data.includes(name) || claim?.target !== undefined))
      return `volume ${name} on ${node.hostname} is the data of ${replica}: run 'shoal volume release ${replica}' first`;
    if (pin.movedFrom === node.id && pin.data.includes(name))
      return `no task has run on the copy of ${name} on ${pin.hostname} yet: start ${replica} first`;
    if (claim === undefined || pin.nodeId === node.id) continue;
    const home = all.nodes.find(({ id }) => id === pin.nodeId);
    const current = home?.volumes.find((one) => isClaimOf(claim, one));
    const currentMark = readMark(current);
    const isSameData = mark !== undefined && [claim.version?.id, currentMark?.id].includes(mark.id);
    if (!isSameData && !claim.former?.some(({ nodeId }) => nodeId === node.id)) continue;
    const isNewer =
      mark &&
      mark.id === currentMark?.id &&
      !mark.superseded &&
      compareVersions(mark, currentMark) > 0;
    if (!home || !current || isNewer || checkNodeData(pin, home, name) !== undefined)
      return `volume ${name} on ${node.hostname} may be the newest copy of the data of ${replica}, since ${pin.hostname} has no current one: see 'shoal status'`;
  }
  return undefined;
}
