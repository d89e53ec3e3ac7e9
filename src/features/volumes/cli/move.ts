import type { AgentClient } from '../../../cli/client/agent-client.ts';
import { describeWait } from '../../../model/data-identity.ts';
import { isVolumeName } from '../../../model/pins.ts';
import type { NodeVolume, SwarmVolumes } from '../../../model/volumes.ts';
import { checkNodeData } from '../core/data-copies.ts';
import { warnIfExcluded } from './excluded-node.ts';
import {
  type Choice,
  findAnswering,
  findGroup,
  findPins,
  type ListedPin,
  listPins,
  locate,
  nameReplica,
  nameReplicas,
  refusal,
  requireAnswer,
  requireEngine,
  type VolumeNode,
} from './inventory.ts';
import { describeSize, RemoteVolume } from './transfer.ts';

export interface MoveOptions extends Choice {
  readonly replace?: boolean;
}

/**
 * Copies the volumes, and then moves the pins. Only that last step changes where a replica starts, and the managers
 * refuse it if the replica has run meanwhile. So the command may stop at any point, and a second run skips equal copies.
 */
export async function moveVolumes(
  client: AgentClient,
  all: SwarmVolumes,
  [reference, target]: readonly [string, string],
  options: MoveOptions,
): Promise<void> {
  const to = requireAnswer(findAnswering(all, target));
  const pins = findGroup(all, reference, options.node);
  const { from, volumes } = findSource(all, reference, pins, options);
  if (from.id === to.id) {
    console.log(`${reference} is on ${to.hostname} already.`);
    return;
  }
  for (const { name, users } of volumes) {
    const [other] = listPins(all, to.id, name);
    if (other !== undefined)
      throw refusal(
        `volume ${name} on ${to.hostname} belongs to ${nameReplica(other)}: choose another node`,
      );
    if (users.length > 0)
      throw refusal(
        `volume ${name} is in use by ${users.join(', ')}: ${await adviseOnStop(client, pins[0]?.service, from)}`,
      );
  }
  await warnIfExcluded(client, pins, to);
  for (const volume of volumes) await copy(client, volume, from, to, options);
  const source = `'shoal volume rm --node ${from.hostname} ${volumes.map(({ name }) => name).join(' ')}'`;
  if (pins.length === 0) {
    console.log(`No replica is pinned to the copy. The source stays until you run ${source}.`);
    return;
  }
  const changes = pins.map(({ service, slot, version }) => ({
    service,
    slot,
    nodeId: to.id,
    copiedVersion: version,
  }));
  await client.call('POST', '/shoal/v1/pins', changes);
  console.log(
    `Pinned ${nameReplicas(pins)} to ${to.hostname}. The source stays: after a task has run on the copy, ${source} removes it.`,
  );
}

/** Scaling down ignores the majority of a declared cluster, and stops all members of the service. */
async function adviseOnStop(client: AgentClient, service: string | undefined, from: VolumeNode) {
  const drain = `'shoal node update --availability drain ${from.hostname}'`;
  const { Spec } = (service && (await client.find(`/services/${service}`))) || {};
  return Spec?.Labels?.['shoal.cluster'] === undefined
    ? `stop that first, with 'shoal service scale ${service ?? 'SERVICE'}=0' or ${drain}`
    : `stop that first, with ${drain}, which waits while its cluster needs it for the majority`;
}

function findSource(all: SwarmVolumes, name: string, pins: readonly ListedPin[], choice: Choice) {
  const [pin] = pins;
  if (pin === undefined) {
    const { node, volume } = locate(all, name, choice);
    return { from: node, volumes: [volume] };
  }
  const byHand = `'shoal volume pin ${nameReplica(pin)} NODE'`;
  const from = all.nodes.find(({ id }) => id === pin.nodeId);
  if (from === undefined)
    throw refusal(`node ${pin.hostname} was removed: import a backup, and run ${byHand}`);
  requireAnswer(from);
  const data = [...new Set(pins.flatMap((one) => one.data))];
  const other = data.find((one) => !isVolumeName(one));
  if (other !== undefined)
    throw refusal(
      `${other} is a bind mount, or its name depends on the node: copy the replica's data yourself, and run ${byHand}`,
    );
  const volumes = from.volumes.filter((one) => data.includes(one.name));
  // A volume that was not found may be one of the engine.
  if (data.some((one) => !volumes.some(({ name }) => name === one))) requireEngine(from);
  if (volumes.length === 0)
    throw refusal(
      `node ${from.hostname} has no volume of ${nameReplica(pin)}: to start it elsewhere, run ${byHand}`,
    );
  // A volume that only another replica of the group lacks, such as one of a removed service, stays missing on any node.
  const [fault] = [
    ...findPins(all, name).map((one) => checkNodeData(one, from)),
    ...pins.flatMap((one) => volumes.map((volume) => checkNodeData(one, from, volume.name))),
  ].filter((one) => one !== undefined);
  if (fault !== undefined)
    throw refusal(
      `on ${from.hostname} ${describeWait(fault)}: choose the replica's data first, with ${byHand}`,
    );
  return { from, volumes };
}

async function copy(
  client: AgentClient,
  volume: NodeVolume,
  from: VolumeNode,
  to: VolumeNode,
  { replace }: MoveOptions,
): Promise<void> {
  const { name, runtime, labels } = volume;
  const source = new RemoteVolume(client, from, volume);
  const target = new RemoteVolume(client, to, volume);
  const summary = await source.summarize();
  const hasData = to.volumes.some(
    (one) => one.name === name && one.runtime === runtime && !one.isEmpty,
  );
  if (hasData && (await target.summarize()).digest === summary.digest) {
    console.log(`${name}: ${to.hostname} has an identical copy`);
    return;
  }
  console.log(`${name}: copying ${describeSize(summary)} from ${from.hostname} to ${to.hostname}`);
  const { kept } = await source.copyTo(target, summary, { replace, labels });
  console.log(`${name}: verified${kept ? `; the data that was there is now volume ${kept}` : ''}`);
}
