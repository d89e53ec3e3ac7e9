import { PROTOCOL_VERSION } from '../../../src/model/protocol-version.ts';
import type { TaskObject, TaskSpec } from '../../../src/model/service-model.ts';
import type { NodeId, NodeObject, ServiceId, TaskId } from '../../../src/model/swarm-model.ts';

const META = { version: 1, createdAtMs: 0, updatedAtMs: 0 };

export interface NodeOptions {
  readonly labels?: Readonly<Record<string, string>>;
  readonly engineLabels?: Readonly<Record<string, string>>;
  readonly availability?: 'active' | 'pause' | 'drain';
  readonly state?: NodeObject['state'];
  readonly role?: 'worker' | 'manager';
  readonly address?: string;
  readonly nanoCpus?: number;
  readonly memoryBytes?: number;
  readonly architecture?: string;
  readonly plugins?: NodeObject['description']['plugins'];
  readonly genericResources?: NodeObject['description']['genericResources'];
}

export const pluginsWith = (...runtimes: string[]) => [
  { type: 'Network', name: 'overlay' },
  ...runtimes.map((name) => ({ type: 'Runtime', name })),
];

/** A ready node whose hostname is its id. */
export function nodeOf(id: string, options: NodeOptions = {}): NodeObject {
  const { genericResources } = options;
  return {
    ...META,
    id: id as NodeId,
    spec: {
      name: '',
      labels: options.labels ?? {},
      role: options.role ?? 'worker',
      availability: options.availability ?? 'active',
    },
    description: {
      hostname: id,
      os: 'linux',
      architecture: options.architecture ?? 'x86_64',
      nanoCpus: options.nanoCpus ?? 4e9,
      memoryBytes: options.memoryBytes ?? 8e9,
      ...(genericResources && { genericResources }),
      engineVersion: '1',
      featureLevel: PROTOCOL_VERSION,
      engineLabels: options.engineLabels ?? {},
      plugins: options.plugins ?? pluginsWith('host', 'engine'),
      trustRootPem: '',
      certIssuerSubject: '',
      certIssuerPublicKey: '',
    },
    state: options.state ?? 'ready',
    stateMessage: '',
    address: options.address ?? '10.1.0.1',
    dataPathAddress: '',
    gossipAddress: '',
    gossipPort: 7946,
    peerId: id,
  };
}

export interface TaskOptions extends Partial<TaskObject> {
  readonly taskSpec?: Partial<TaskSpec>;
}

/** A pending task of the service `web`. */
export function taskOf(id: string, { taskSpec, ...options }: TaskOptions = {}): TaskObject {
  return {
    ...META,
    id: id as TaskId,
    serviceId: 'web' as ServiceId,
    serviceName: 'web',
    serviceLabels: {},
    slot: 1,
    spec: { container: { image: 'web' }, ...taskSpec },
    specVersion: 1,
    desiredState: 'running',
    status: { state: 'pending', atMs: 0, message: 'pending task scheduling' },
    networks: [],
    ports: [],
    ...options,
  };
}
