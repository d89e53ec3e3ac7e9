import {
  PREDEFINED_NETWORKS,
  type TaskNetwork,
  type TaskObject,
  taskName,
} from '../../../model/service-model.ts';
import {
  type AttachmentId,
  INGRESS_KEY,
  type NetworkObject,
  type NodeId,
} from '../../../model/swarm-model.ts';
import type { KeyedAttachment } from '../../wire/model.ts';
import { AddressPlan } from './address-plan.ts';
import { change, existing, newMeta } from './decision.ts';
import { derivedId } from './derived-id.ts';
import { ATTACHMENTS_PER_NODE_MAX } from './limits.ts';
import { findInheritedEndpoint, listFormerAddresses } from './pinned-addresses.ts';
import { exhausted, refuse } from './refuse.ts';
import { networksOf } from './service-spec.ts';
import type { ReadonlyState, StoreChange } from './state.ts';

const TASK_KEY = 'task:';

/** Keys of attachments that the managers create and remove; users cannot remove these. */
export function isReservedKey(key: string): boolean {
  return key === INGRESS_KEY || key.startsWith(TASK_KEY);
}

/** Task id in an attachment's key; `undefined` for other attachments. */
export function taskIdOfKey(key: string): string | undefined {
  return key.startsWith(TASK_KEY) ? key.split(':')[1] : undefined;
}

export function ingressOf(state: ReadonlyState): NetworkObject | undefined {
  for (const network of state.rows('network')) if (network.spec.ingress) return network;
  return undefined;
}

export interface TaskAttachments {
  readonly networks: readonly TaskNetwork[];
  readonly changes: readonly StoreChange[];
}

/**
 * Attaches a newly assigned task to its networks, and to the ingress network if the service
 * publishes ports there.
 *
 * @throws SwarmError `SWARM_EXHAUSTED`, `SWARM_NOT_FOUND`: the task cannot be assigned now.
 */
export function attachTask(
  state: ReadonlyState,
  task: TaskObject,
  nodeId: NodeId,
  atMs: number,
): TaskAttachments {
  const targets = networksOf(specOf(state, task)).filter(
    ({ target }) => !PREDEFINED_NETWORKS.has(target),
  );
  const wanted = targets.map(({ target, aliases = [] }) => ({
    network: existing(state, 'network', target),
    aliases,
  }));
  if (task.ports.some(({ publishMode }) => publishMode === 'ingress')) {
    const ingress = ingressOf(state);
    if (ingress === undefined)
      throw refuse(
        { code: 'SWARM_NOT_FOUND', kind: 'network', ref: 'ingress' },
        'there is no ingress network',
      );
    wanted.unshift({ network: ingress, aliases: [] });
  }
  if (state.attachmentsOf(nodeId).size + wanted.length > ATTACHMENTS_PER_NODE_MAX)
    throw exhausted('attachment', `node ${nodeId} has ${ATTACHMENTS_PER_NODE_MAX} attachments`);
  const plan = new AddressPlan(state, atMs);
  const name = taskName({ ...task, nodeId });
  const rows = wanted.map(({ network, aliases }) =>
    newAttachment(state, plan, network, {
      key: `${TASK_KEY}${task.id}:${network.id}`,
      nodeId,
      name,
      aliases,
      atMs,
      former: listFormerAddresses(state, task, network),
      inherited: findInheritedEndpoint(state, task, network),
    }),
  );
  return {
    networks: rows.map(({ id, networkId, addresses, mac, aliases }) => ({
      networkId,
      attachmentId: id,
      addresses,
      mac,
      aliases,
    })),
    changes: [...rows.map((row) => change(state, 'attachment', row.id, row)), ...plan.changes()],
  };
}

/** The deprecated service-level network list is not part of the task spec. */
function specOf(state: ReadonlyState, { spec, serviceId }: TaskObject) {
  const networks = state.row('service', serviceId)?.spec.networks;
  return { task: spec, ...(networks && { networks }) };
}

/** @param plan Shared by the whole decision. */
export function newAttachment(
  state: ReadonlyState,
  plan: AddressPlan,
  network: NetworkObject,
  request: Pick<KeyedAttachment, 'key' | 'nodeId' | 'name' | 'aliases'> & {
    readonly atMs: number;
    readonly former?: readonly string[];
    readonly inherited?: Pick<TaskNetwork, 'addresses' | 'mac'> | undefined;
  },
): KeyedAttachment {
  const { atMs, former, inherited, ...rest } = request;
  const addresses = inherited?.addresses ?? plan.endpoint(network, [], former);
  return {
    id: derivedId(`${request.nodeId}/${request.key}/${network.id}`) as AttachmentId,
    ...newMeta(state, atMs),
    ...rest,
    networkId: network.id,
    addresses,
    mac: inherited?.mac ?? plan.mac(network, addresses),
  };
}

/** Releases the attachments of an ended or removed task. */
export function detachTask(state: ReadonlyState, { networks }: TaskObject): readonly StoreChange[] {
  const ids = networks.map(({ attachmentId }) => attachmentId);
  return state.pick('attachment', ids).map(({ id }) => change(state, 'attachment', id, undefined));
}
