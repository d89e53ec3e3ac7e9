/** These rules keep the claims of a pin: what it knows about the identity of the replica's volumes. */
import { compareText } from '../../../base/collections.ts';
import {
  compareVersions,
  type PinClaim,
  type TaskClaims,
  toVersion,
} from '../../../model/data-identity.ts';
import { CLAIMS_MAX } from '../../../model/data-values.ts';
import {
  type ChosenCopy,
  isClaimOf,
  listIdentified,
  overlap,
  type Pin,
  toMounting,
} from '../../../model/pins.ts';
import type { TaskObject } from '../../../model/service-model.ts';
import type { NodeId } from '../../../model/swarm-model.ts';
import type { ReadonlyState } from './state.ts';

const FORMER_COPIES_MAX = 8;

const listMounted = (task: TaskObject) => listIdentified(toMounting(task), task.slot);

/** The changed claims come last, so the limit drops those that have not been used for the longest time. */
function withClaims(pin: Pin, changed: readonly PinClaim[]): Pin {
  const kept = (pin.claims ?? []).filter((old) => !changed.some((one) => isClaimOf(old, one)));
  // Only one volume can be the last at a path.
  const isDisplaced = ({ target }: PinClaim) => changed.some((one) => one.target === target);
  const others = kept.map((old) => (isDisplaced(old) ? retire(old) : old));
  return { ...pin, claims: [...others, ...changed].slice(-CLAIMS_MAX) };
}

const retire = ({ target: _, ...claim }: PinClaim): PinClaim => claim;

/** Claims the volumes on which a replica has run before it had claims. Their identity is not known yet. */
export function claimExisting(pin: Pin, volumes: readonly Omit<PinClaim, 'generation'>[]): Pin {
  return withClaims(
    pin,
    volumes.map((volume) => ({ ...volume, generation: 0 })),
  );
}

/** Claims the volumes that a task is the first of its replica to mount. A renamed service takes over the old one's claims. */
export function claimNew(state: ReadonlyState, pin: Pin, task: TaskObject): Pin {
  const added = listMounted(task)
    .filter((volume) => !pin.claims?.some((claim) => isClaimOf(claim, volume)))
    .map(({ name, runtime }): PinClaim => {
      const known = [...state.rows('pin')]
        .filter(({ pins }) => pins.some(({ nodeId }) => nodeId === pin.nodeId))
        .sort((a, b) => compareText(a.service, b.service))
        .flatMap(({ pins }) => pins.filter(({ nodeId }) => nodeId === pin.nodeId))
        .flatMap(({ claims = [] }) => claims.filter((one) => isClaimOf(one, { name, runtime })))
        .sort(
          (a, b) =>
            b.generation - a.generation || (b.version?.starts ?? 0) - (a.version?.starts ?? 0),
        );
      const { target: _, ...claim } = known[0] ?? { generation: 0, isOpen: true };
      return { ...claim, name, runtime };
    });
  return withClaims(pin, added);
}

/** Records the versions on which a task has started. Without a reported version, it records only that the task has run. */
export function recordStart(pin: Pin, task: TaskObject): Pin {
  const changed = listMounted(task).flatMap((volume): PinClaim[] => {
    const found = pin.claims?.find((one) => isClaimOf(one, volume));
    if (found === undefined) return [];
    const { isOpen: _, ...claim } = found;
    const reported = task.status.data?.versions?.find(({ name }) => name === volume.name);
    if (reported === undefined) return [{ ...claim, ...volume }];
    const { version = reported } = claim;
    // The report of a start may arrive after a user's choice of another copy.
    const isCurrent =
      reported.generation >= claim.generation &&
      reported.id === version.id &&
      compareVersions(reported, version) >= 0;
    const { generation } = reported;
    return isCurrent ? [{ ...claim, ...volume, generation, version: toVersion(reported) }] : [];
  });
  return withClaims(pin, changed);
}

/**
 * Makes the replica go on with the chosen copies, in a generation that no copy has yet.
 *
 * @param from The replica's node before this change.
 * @param mounted The volumes that the user has agreed to, in the place of those on which the replica last ran. A move
 * changes no data, and so agrees to none.
 */
export function chooseCopies(
  pin: Pin,
  copies: readonly ChosenCopy[],
  from: NodeId | undefined,
  mounted: ReturnType<typeof listIdentified>,
): Pin {
  const agreed = mounted.filter((one) => copies.some((copy) => isClaimOf(copy, one)));
  const chosen = copies.map(({ formerId, ...copy }): PinClaim => {
    const old = pin.claims?.find((claim) => isClaimOf(claim, copy));
    const id = old?.version?.id ?? formerId;
    const left = from === undefined ? [] : [{ nodeId: from, ...(id !== undefined && { id }) }];
    const former = [...(old?.former ?? []).filter(({ nodeId }) => nodeId !== from), ...left]
      .filter(({ nodeId }) => nodeId !== pin.nodeId)
      .slice(-FORMER_COPIES_MAX);
    const target = (agreed.find((one) => isClaimOf(copy, one)) ?? old)?.target;
    return {
      ...copy,
      generation: Math.max(copy.generation, old?.generation ?? 0) + 1,
      ...(target !== undefined && { target }),
      ...(former.length > 0 && { former }),
    };
  });
  const isReplaced = (claim: PinClaim) =>
    agreed.some(({ target }) => overlap(target, claim.target)) &&
    !mounted.some((one) => isClaimOf(claim, one) && one.target === claim.target);
  const { claims = [] } = withClaims(pin, chosen);
  return { ...pin, claims: claims.map((one) => (isReplaced(one) ? retire(one) : one)) };
}

/** After a start, the volumes that the task's mounts have replaced are no longer the replica's current data. */
export function retireReplaced(pin: Pin, task: TaskObject): Pin {
  const mounted = listMounted(task);
  const isReplaced = (claim: PinClaim) =>
    !mounted.some((one) => isClaimOf(claim, one)) &&
    mounted.some(({ target }) => overlap(target, claim.target));
  return { ...pin, claims: (pin.claims ?? []).map((one) => (isReplaced(one) ? retire(one) : one)) };
}

/** Another replica on the node has started on these volumes, so the permission to start without data ends. */
export function closeClaims(pin: Pin, started: readonly PinClaim[]): Pin {
  const close = (claim: PinClaim): PinClaim => {
    const { isOpen, ...rest } = claim;
    const { generation = -1, version } = started.find((one) => isClaimOf(one, claim)) ?? {};
    return isOpen && version && generation >= claim.generation
      ? { ...rest, generation, version }
      : claim;
  };
  return { ...pin, claims: (pin.claims ?? []).map(close) };
}

/**
 * Returns what the node must check before it starts the task.
 *
 * @param sharers The services that were deployed from one file with the task's, and may write beside it.
 */
export function projectClaims(
  pin: Pin,
  task: TaskObject,
  sharers: readonly string[] = [],
): TaskClaims {
  const volumes = listMounted(task).flatMap((volume) => {
    const found = pin.claims?.find((one) => isClaimOf(one, volume));
    if (found === undefined) return [];
    const { target: _, former: __, ...claim } = found;
    return { ...claim, runtime: volume.runtime };
  });
  const sharedWith = [...new Set([...(pin.sharedWith ?? []), ...sharers])];
  const { imageVolumes } = pin;
  return {
    volumes,
    ...(sharedWith.length > 0 && { sharedWith }),
    ...(imageVolumes && { imageVolumes: [...imageVolumes] }),
  };
}
