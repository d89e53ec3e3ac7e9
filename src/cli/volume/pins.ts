import { isVolumeName } from '../../base/pins.js';
import type { SwarmVolumes } from '../../base/volumes.js';
import type { AgentClient } from '../client/agent-client.js';
import { usage } from '../error.js';
import { ask } from '../prompt.js';
import {
  type Choice,
  findAnswering,
  findGroup,
  findPins,
  listPins,
  locate,
  nameReplica,
  nameReplicas,
  refusal,
} from './inventory.js';
import { RemoteVolume } from './transfer.js';

interface Forced extends Choice {
  readonly force?: boolean;
}

async function confirm(consequence: string, { force }: Forced): Promise<void> {
  if (force) return;
  if (!process.stdin.isTTY) throw usage(`${consequence}: give --force to confirm that`);
  if (!/^y(es)?$/i.test(await ask(`${consequence}. Continue? [y/N] `)))
    throw refusal('nothing was changed');
}

export async function releasePins(
  client: AgentClient,
  all: SwarmVolumes,
  [reference]: readonly [string],
  options: Forced,
): Promise<void> {
  const pins = findGroup(all, reference);
  const [first] = pins;
  if (first === undefined) throw usage(`'${reference}' has no pin: see 'shoal volume ls'`);
  const names = nameReplicas(pins);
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
  const replicas = group.length > 0 ? group : [parseReplica(reference)];
  const names = [...new Set(group.flatMap(({ data }) => data))].filter(isVolumeName);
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
    const missing = names.filter(
      (name) => !node.volumes.some((volume) => volume.name === name && !volume.isEmpty),
    );
    if (missing.length > 0)
      await confirm(
        `${missing.join(', ')} has no known data on ${node.hostname}, and this command copies none, unlike 'shoal volume move'`,
        options,
      );
  }
  const changes = replicas.map(({ service, slot }) => ({ service, slot, nodeId: node.id }));
  await client.call('POST', '/shoal/v1/pins', changes);
  console.log(`Pinned ${replicas.map(nameReplica).join(', ')} to ${node.hostname}.`);
  const service = replicas[0]?.service;
  if (group.length === 0 && (await client.find(`/services/${service}`)) === undefined)
    console.error(`warning: no service is called ${service} yet; the pin applies when one is`);
}

function parseReplica(reference: string) {
  const [, service, slot] = /^([a-zA-Z0-9][\w-]{0,62})\.([1-9]\d{0,5})$/.exec(reference) ?? [];
  if (service !== undefined) return { service, slot: Number(slot) };
  throw usage(`'${reference}' has no pin yet: name a replica as SERVICE.NUMBER, such as db.1`);
}

export async function removeVolumes(
  client: AgentClient,
  all: SwarmVolumes,
  [names]: readonly [readonly string[]],
  options: Choice,
): Promise<void> {
  if (client.staleMs !== undefined)
    throw refusal('the managers have no quorum, so the pins may be out of date: repair that first');
  const located = [...new Set(names)].map((name) => locate(all, name, options));
  for (const { node, volume } of located) {
    const [pin] = listPins(all, node.id, volume.name);
    if (pin !== undefined)
      throw refusal(
        `volume ${volume.name} on ${node.hostname} is the data of ${nameReplica(pin)}: run 'shoal volume release ${nameReplica(pin)}' first`,
      );
    const moved = all.pins.find(
      ({ movedFrom, data }) => movedFrom === node.id && data.includes(volume.name),
    );
    if (moved !== undefined)
      throw refusal(
        `no task has run on the copy of ${volume.name} on ${moved.hostname} yet: start ${nameReplica(moved)} first`,
      );
  }
  for (const { node, volume } of located) {
    await new RemoteVolume(client, node, volume).remove();
    console.log(volume.name);
  }
}
