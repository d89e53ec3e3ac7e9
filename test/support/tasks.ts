import type { ContainerSpec, TaskObject, TaskSpec } from '../../src/model/service-model.ts';
import type { NetworkId, NodeId, ServiceId, TaskId } from '../../src/model/swarm-model.ts';

/** Fields that differ from the default test task. */
export interface TaskOverrides extends Partial<Omit<TaskObject, 'id' | 'spec'>> {
  readonly id?: string;
  readonly container?: Partial<ContainerSpec>;
  readonly spec?: Partial<TaskSpec>;
}

export function taskId(name: string): TaskId {
  return name.padEnd(25, '0') as TaskId;
}

/** A task of the service `web` as a manager assigns it to this node, by default without networks. */
export function taskObject(overrides: TaskOverrides = {}): TaskObject {
  const { id = 'task', container = {}, spec = {}, ...rest } = overrides;
  return {
    id: taskId(id),
    version: 1,
    createdAtMs: 1_795_000_000_000,
    updatedAtMs: 1_795_000_000_000,
    serviceId: taskId('service') as string as ServiceId,
    serviceName: 'web',
    serviceLabels: {},
    slot: 1,
    nodeId: taskId('node') as string as NodeId,
    spec: { container: { image: 'host', command: ['sleep', '1000'], ...container }, ...spec },
    specVersion: 1,
    desiredState: 'running',
    status: { state: 'assigned', atMs: 0, message: 'scheduler assigned task to node' },
    networks: [],
    ports: [],
    ...rest,
  };
}

/** An attachment to the network `mesh`. */
export const MESH: TaskObject['networks'] = [
  {
    networkId: taskId('mesh') as string as NetworkId,
    attachmentId: taskId('attachment'),
    addresses: ['10.0.1.5/24'],
    mac: '02:42:0a:00:01:05',
    aliases: [],
  },
];
