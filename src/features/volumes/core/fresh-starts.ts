/** Decides when a deployment may start a pinned replica on an empty volume. */
import { groupBy } from '../../../base/collections.ts';
import { type PinClaim, readMark } from '../../../model/data-identity.ts';
import {
  type ChosenCopy,
  isClaimOf,
  listData,
  listHeldData,
  listIdentified,
  overlap,
  type Pin,
  type PinChange,
} from '../../../model/pins.ts';
import type { ServiceSpec } from '../../../model/service-model.ts';
import type { SwarmVolumes } from '../../../model/volumes.ts';
import { checkNodeData, isUnlisted } from './data-copies.ts';

type ListedPin = SwarmVolumes['pins'][number];
type VolumeNode = SwarmVolumes['nodes'][number];
type Volume = Pick<ChosenCopy, 'name' | 'runtime'>;
/** Returns whether the service's constraints allow the node. */
type IsAllowed = (nodeId: string) => boolean;

interface Held {
  readonly pin: ListedPin;
  readonly claim: PinClaim;
  readonly volume: Volume;
}

const findClaim = ({ claims }: Pin, volume: Volume) =>
  claims?.find((one) => isClaimOf(one, volume));

const findData = ({ volumes }: VolumeNode, volume: Volume) =>
  volumes.find((one) => isClaimOf(one, volume) && !one.isEmpty);

/**
 * Returns the claims on the spec's volumes, grouped by node and volume, where no existing service uses that volume.
 *
 * @param live The names of the existing services.
 */
export function listAbandoned(
  spec: ServiceSpec,
  pins: readonly ListedPin[],
  live: ReadonlySet<string>,
) {
  const held = [...groupBy(pins, ({ slot }) => slot)].flatMap(([slot, own]) =>
    listIdentified(spec, slot).flatMap(({ name, runtime }) =>
      own.flatMap((pin): Held[] => {
        const claim = findClaim(pin, { name, runtime });
        return claim === undefined ? [] : [{ pin, claim, volume: { name, runtime } }];
      }),
    ),
  );
  const isUsed = ({ pin, volume }: Held) =>
    live.has(pin.service) && listHeldData(pin).includes(volume.name);
  return groupBy(held, ({ pin, volume }) => `${pin.nodeId} ${volume.name}`)
    .values()
    .filter((group) => !group.some(isUsed))
    .toArray();
}

function isDeleted({ nodes }: SwarmVolumes, { pin, claim, volume }: Held): boolean {
  const home = nodes.find(({ id }) => id === pin.nodeId);
  const { reason } =
    (home &&
      checkNodeData({ ...pin, data: [volume.name], claims: [{ ...claim, ...volume }] }, home)) ??
    {};
  if (reason !== 'missing' && reason !== 'emptied') return false;
  return home?.deleted?.some((one) => isClaimOf(one, volume)) === true;
}

/**
 * Returns a node that has, or may have, another copy. Another replica's own data of the same name is none. Any node that
 * does not respond may have one, because a restored snapshot does not know the later moves.
 */
function findOtherCopy(
  { nodes, pins }: SwarmVolumes,
  { pin, claim, volume }: Held,
  isAllowed: IsAllowed,
) {
  return nodes.find((node) => {
    if (node.id === pin.nodeId) return false;
    const copy = findData(node, volume);
    if (copy === undefined)
      return claim.former?.some((one) => one.nodeId === node.id)
        ? isUnlisted(node, volume.runtime)
        : node.error !== undefined && isAllowed(node.id);
    const isSameData = claim.version !== undefined && readMark(copy)?.id === claim.version.id;
    return isSameData || !pins.some((one) => one.nodeId === node.id && findClaim(one, volume));
  });
}

/** Returns the changes that reopen the claims of removed services whose only copy of a volume was deleted. */
export function planResets(
  spec: ServiceSpec,
  all: SwarmVolumes,
  live: ReadonlySet<string>,
  isAllowed: IsAllowed,
) {
  const deleted = listAbandoned(spec, all.pins, live)
    .filter((group) => group.some((one) => isDeleted(all, one)))
    .map((group) => ({
      group,
      other: group.map((one) => findOtherCopy(all, one, isAllowed)).find(Boolean),
    }));
  const opened = deleted.flatMap(({ group, other }) => {
    if (other !== undefined) return [];
    const generation = Math.max(...group.map(({ claim }) => claim.generation));
    return group.map(({ pin, volume }) => ({
      pin,
      copy: { ...volume, generation, isOpen: true as const },
    }));
  });
  const changes = Array.from(
    groupBy(opened, ({ pin }) => pin),
    ([{ service, slot, nodeId, version }, own]): PinChange => ({
      service,
      slot,
      nodeId,
      // The store refuses the change if the replica was started or moved since the survey.
      copiedVersion: version,
      volumes: own.map(({ copy }) => copy),
    }),
  );
  const warnings = deleted.map(({ group: [{ pin, volume }], other }) => {
    const subject = `service ${spec.name}: the data of volume ${volume.name} on ${pin.hostname} was deleted`;
    return other === undefined
      ? `${subject} and no other copy was found, so the service starts with an empty volume`
      : `${subject}, but ${other.hostname} ${findData(other, volume) ? 'has' : 'may have'} a copy, so a replica that is pinned to ${pin.hostname} waits: choose its data with 'shoal volume pin ${spec.name}.${pin.slot} NODE'`;
  });
  return { changes, warnings };
}

/** Returns the volumes that the spec mounts in place of a replica's data, and that no replica has used on its node. */
export function listReplacements(spec: ServiceSpec, pins: readonly ListedPin[]) {
  const isNew = ({ nodeId, data }: Pin, volume: Volume) =>
    !data.includes(volume.name) &&
    !pins.some((one) => one.nodeId === nodeId && findClaim(one, volume)?.version);
  return pins
    .filter(({ service }) => service === spec.name)
    .flatMap((pin) => {
      const mounted = listIdentified(spec, pin.slot);
      const dropped = pin.claims?.filter((claim) => !mounted.some((one) => isClaimOf(claim, one)));
      return mounted
        .filter(
          (one) => dropped?.some(({ target }) => overlap(one.target, target)) && isNew(pin, one),
        )
        .map((volume) => ({ pin, volume }));
    });
}

/** Finds a replacement that would start empty although another node has data under its name, as after an import there. */
export function findMisplaced(
  spec: ServiceSpec,
  { nodes, pins }: SwarmVolumes,
  isAllowed: IsAllowed,
) {
  for (const { pin, volume } of listReplacements(spec, pins)) {
    const home = nodes.find(({ id }) => id === pin.nodeId);
    if (home !== undefined && findData(home, volume)) continue;
    // Replicas that mount one name have separate data, and so have those of a service that shares it with them.
    const users = pins.filter(({ service, slot, data }) =>
      (service === spec.name ? listData(spec, slot) : data).includes(volume.name),
    );
    const local = new Set(
      users.filter((one) => one.nodeId === pin.nodeId).map((one) => one.service),
    );
    const taken = new Set<string>(
      users.filter((one) => local.has(one.service)).map((one) => one.nodeId),
    );
    const hasData = (node: VolumeNode) =>
      isUnlisted(node, volume.runtime)
        ? pins.some((one) => one.nodeId === node.id && findClaim(one, volume)?.version)
        : findData(node, volume);
    const holder = nodes.find((node) => !taken.has(node.id) && isAllowed(node.id) && hasData(node));
    if (holder !== undefined) return { pin, volume: volume.name, holder: holder.hostname };
  }
  return undefined;
}
