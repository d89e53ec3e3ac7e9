import { randomBytes } from 'node:crypto';
import { newId } from '../../src/base/io/ids.ts';
import type { ControlAddress, Manager, NodeRegistration } from '../../src/control/index.ts';
import { RUNTIME_PLUGIN } from '../../src/model/host-image.ts';
import { PROTOCOL_VERSION } from '../../src/model/protocol-version.ts';
import type { ServiceSpec } from '../../src/model/service-model.ts';
import type { NodeId } from '../../src/model/swarm-model.ts';
import { until } from '../../test/support/until.ts';
import { rateOf } from '../support/statistics.ts';
import { type Load, VALUE_BYTES } from './cluster.ts';
import { serve } from './processes.ts';

/** This program also drives the managers of the previous release, so that both get the same load. */
const otherDist = process.env['SHOAL_BENCH_DIST'];
const dist = otherDist ?? new URL('../..', import.meta.url).pathname;
const { createManager, joinManagers, joinSwarm }: typeof import('../../src/control/index.ts') =
  await import(`${dist}/src/control/index.js`);

export type Work = 'API writes' | 'task updates';

export type StoreRequest =
  | { readonly kind: 'create'; readonly dir: string; readonly at: ControlAddress }
  | {
      readonly kind: 'join';
      readonly dir: string;
      readonly at: ControlAddress;
      readonly token: string;
      readonly remote: ControlAddress;
    }
  | { readonly kind: 'leads' }
  | {
      readonly kind: 'load';
      readonly work: Work;
      readonly clients: number;
      readonly seconds: number;
      readonly warmSeconds: number;
    }
  | { readonly kind: 'close' };

const log = {
  debug: () => {},
  info: () => {},
  warn: () => {},
  error: (fields: object, message: string) =>
    process.stderr.write(`${message} ${JSON.stringify(fields)}\n`),
};

function onFatal(error: Error): void {
  process.stderr.write(`${error.stack}\n`);
  process.exit(1);
}

function registration(address: string): NodeRegistration {
  return {
    description: {
      hostname: newId(),
      os: 'linux',
      architecture: 'x86_64',
      nanoCpus: 2e9,
      memoryBytes: 2 ** 31,
      engineVersion: '0',
      featureLevel: PROTOCOL_VERSION - (otherDist === undefined ? 0 : 1),
      engineLabels: {},
      plugins: [{ type: RUNTIME_PLUGIN, name: 'engine' }],
    },
    availability: 'active',
    address,
    dataPathAddress: '',
    gossipAddress: '',
    gossipPort: 7946,
  };
}

async function create(dir: string, at: ControlAddress): Promise<Manager> {
  const { manager } = await createManager({
    dataDir: dir,
    listen: at,
    advertise: at,
    node: registration(at.address),
    log,
    onFatal,
  });
  return manager;
}

async function join({
  dir,
  at,
  token,
  remote,
}: Extract<StoreRequest, { kind: 'join' }>): Promise<Manager> {
  const remotes = [remote];
  const node = registration(at.address);
  const { identity } = await joinSwarm({ token, remotes, node, dataDir: dir, log });
  const signal = AbortSignal.timeout(30_000);
  return joinManagers({
    dataDir: dir,
    listen: at,
    advertise: at,
    log,
    onFatal,
    identity,
    remotes: () => remotes,
    signal,
  });
}

/** Creates a node object, without an agent, for one client. */
async function newNode(manager: Manager, address: string): Promise<NodeId> {
  const { description, ...rest } = registration(address);
  const id = newId<NodeId>();
  await manager.group.propose({
    kind: 'node_create',
    node: {
      ...rest,
      id,
      spec: { name: '', labels: {}, role: 'worker', availability: 'active' },
      description: {
        ...description,
        trustRootPem: '',
        certIssuerSubject: '',
        certIssuerPublicKey: '',
      },
      state: 'ready',
      stateMessage: '',
      peerId: id,
    },
  });
  return id;
}

const label = randomBytes((VALUE_BYTES * 3) / 4).toString('base64url');

/** Each returns the function with which one client makes its next write. */
const CLIENTS: Record<
  Work,
  (manager: Manager, nodeId: NodeId) => Promise<(n: number) => Promise<unknown>>
> = {
  'API writes': async (manager, nodeId) => (n) => {
    const { version, spec } = manager.group.replica.state.row('node', nodeId)!;
    return manager.updateNode(nodeId, version, { ...spec, labels: { label: `${n}${label}` } });
  },
  'task updates': async (manager, nodeId) => {
    const spec: ServiceSpec = {
      name: nodeId,
      labels: {},
      mode: { kind: 'replicated', replicas: 1 },
      task: { container: { image: 'web' }, placement: { constraints: [`node.id==${nodeId}`] } },
    };
    const { id } = await manager.createService(spec, {});
    const task = await until('the task is assigned', 30_000, () =>
      manager.tasksOfService(id).find((one) => one.nodeId),
    );
    return (n) => {
      const status = { state: 'running', atMs: Date.now(), message: `report ${n}` } as const;
      return manager.group.propose({
        kind: 'task_status',
        nodeId,
        reports: [{ taskId: task.id, status }],
      });
    };
  },
};

async function load(
  manager: Manager,
  { work, clients, seconds, warmSeconds }: Extract<StoreRequest, { kind: 'load' }>,
): Promise<Load> {
  const writers = await Promise.all(
    Array.from({ length: clients }, async () =>
      CLIENTS[work](manager, await newNode(manager, '127.0.0.1')),
    ),
  );
  const beginMs = performance.now() + warmSeconds * 1_000;
  const endMs = beginMs + seconds * 1_000;
  const tookMs: number[] = [];
  let failed = 0;
  const client = async (write: (n: number) => Promise<unknown>) => {
    for (let nowMs = performance.now(), n = 0; nowMs < endMs; n++) {
      try {
        await write(n);
        const afterMs = performance.now();
        if (nowMs >= beginMs && afterMs <= endMs) tookMs.push(afterMs - nowMs);
        nowMs = afterMs;
      } catch {
        failed++;
        nowMs = performance.now();
      }
    }
  };
  await Promise.all(writers.map(client));
  return { ...rateOf(tookMs, seconds), failed };
}

let manager: Manager | undefined;

serve<StoreRequest>(async (request) => {
  switch (request.kind) {
    case 'create':
      manager = await create(request.dir, request.at);
      return manager.cluster().joinTokens.manager;
    case 'join':
      manager = await join(request);
      return undefined;
    case 'leads':
      return manager?.group.leaderLocation()?.local === true;
    case 'load':
      if (manager === undefined) throw new Error('the manager is not open');
      return load(manager, request);
    case 'close':
      await manager?.close();
      setTimeout(() => process.exit(0), 50);
      return undefined;
  }
});
