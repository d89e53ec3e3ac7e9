import { nodeUpstream } from '../../../agent/api/containers.ts';
import { configureTls, type TcpListenerOptions } from '../../../agent/api/tcp-listeners.ts';
import type { AgentConfig, ClassicConfig } from '../../../agent/host/config.ts';
import { connectUnix } from '../../../agent/host/engine.ts';
import type { StaticFacts } from '../../../agent/host/facts.ts';
import type { Log } from '../../../agent/host/log.ts';
import type { StateFile } from '../../../agent/host/state-file.ts';
import { ENGINE_PREFIX } from '../../../agent/peers/peer-protocol.ts';
import { API_VERSION_COMMON, HOP_HEADER, type Upstream } from '../../../api/index.ts';
import { formatHostPort } from '../../../base/host-port.ts';
import { Prng } from '../../../base/prng.ts';
import { discoveryLabel, isDiscoveryLabel } from '../../../model/classic.ts';
import type { NodeView } from '../../../model/swarm-model.ts';
import {
  type ClassicBackend,
  type ClassicFallback,
  type ClassicMember,
  ClassicServer,
} from '../index.ts';

const NANO = 1e9;
/** Port of the engine addresses shown to clients. Nodes are actually reached through tunnels. */
export const ENGINE_PORT = 2376;

export interface ClassicOptions extends Omit<TcpListenerOptions, 'api'> {
  readonly facts: StaticFacts;
  readonly state: StateFile;
  readonly docker: ClassicFallback;
  /** Open endpoints of this node, oldest first. The first one reschedules containers of failed nodes. */
  readonly endpoints: Set<symbol>;
}

export interface OpenClassic {
  readonly port: number;
  close(): Promise<void>;
}

/**
 * Opens an endpoint that presents the engines of all nodes as one, as the classic Swarm did. It answers while
 * this node is a manager.
 *
 * @throws ApiError API_SOCKET_TAKEN, API_SOCKET_REFUSED; ConfigError
 */
export async function openClassic(
  options: ClassicOptions,
  { address, tls, strategy, discovery }: ClassicConfig,
): Promise<OpenClassic> {
  const { node, docker, endpoints } = options;
  const log = options.log.child({ part: 'classic' });
  const self = Symbol('endpoint');
  const server = await ClassicServer.open(address, tls === undefined ? 'none' : 'tls', {
    backend: classicBackend(options, discovery, () => [...endpoints][0] === self),
    fallback: docker,
    strategy,
    prng: new Prng(Date.now()),
    log,
  });
  endpoints.add(self);
  let stopRenewal = () => {};
  try {
    if (tls !== undefined) stopRenewal = configureTls({ ...options, log }, tls.files, server);
  } catch (error) {
    endpoints.delete(self);
    await server.close();
    throw error;
  }
  let members: Members = new Map();
  const updateMembers = () => {
    const before = members;
    const list = (node.active?.manager?.nodes() ?? []).flatMap((one) => memberOf(one, discovery));
    members = new Map(list.map((member) => [member.id, member]));
    logChanges(log, before, members);
  };
  let isClosed = false;
  node.onManager((manager) =>
    manager.onChange((changes) => {
      if (!isClosed && changes.some(({ table }) => table === 'node')) updateMembers();
    }),
  );
  updateMembers();
  log.info(
    { addr: `${address.host}:${server.port}`, proto: 'tcp', strategy },
    'Listening for HTTP: all engines of the cluster as one',
  );
  if (tls === undefined)
    log.warn(address, 'endpoint listens without TLS: any client gets root access to all nodes');
  return {
    port: server.port,
    async close() {
      isClosed = true;
      endpoints.delete(self);
      stopRenewal();
      await server.close();
    },
  };
}

function classicBackend(
  { config, facts, node }: ClassicOptions,
  discovery: string | undefined,
  isFirst: () => boolean,
): ClassicBackend {
  return {
    get self() {
      return node.manager.group.nodeId;
    },
    members: () => node.manager.nodes().flatMap((one) => memberOf(one, discovery)),
    upstream: (id) =>
      id === node.active?.identity.nodeId
        ? localUpstream(config)
        : nodeUpstream(node, id, ENGINE_PREFIX, 'client'),
    isFirst: () => {
      const { nodeId } = node.manager.group.identity;
      return (
        isFirst() &&
        node.manager.nodes().some(({ id, manager }) => id === nodeId && manager?.leader === true)
      );
    },
    facts: () => ({
      id: facts.id,
      name: config.hostname,
      version: `swarm/${facts.agentVersion}`,
      kernelVersion: facts.kernelVersion,
      architecture: facts.architecture,
    }),
  };
}

/** This node's own Docker API. */
function localUpstream({ socket }: AgentConfig): Upstream {
  return {
    name: 'this node',
    prefix: '',
    apiVersion: API_VERSION_COMMON,
    headers: { [HOP_HEADER]: '1' },
    connect: (signal) => connectUnix(socket, signal),
  };
}

/** @returns An empty list if the node is not in the discovery group. */
function memberOf(node: NodeView, discovery: string | undefined): ClassicMember[] {
  const { id, description, spec, state, stateMessage, address: ip } = node;
  const labels = description.engineLabels;
  const registered = discovery === undefined ? undefined : labels[discoveryLabel(discovery)];
  if (discovery !== undefined && registered === undefined) return [];
  const visibleLabels = Object.entries({ ...labels, ...spec.labels }).filter(
    ([label]) => !isDiscoveryLabel(label),
  );
  return [
    {
      id,
      name: description.hostname,
      ip,
      address: registered ?? formatHostPort({ address: ip, port: ENGINE_PORT }),
      cpus: description.nanoCpus / NANO,
      memoryBytes: description.memoryBytes,
      labels: Object.fromEntries(visibleLabels),
      ...(state === 'ready' ? {} : { problem: stateMessage || `the node is ${state}` }),
      isRestarting: state === 'disconnected',
      isActive: spec.availability === 'active',
    },
  ];
}

type Members = ReadonlyMap<string, ClassicMember>;

/** Logs membership changes with the messages of the classic Swarm. */
function logChanges(log: Log, earlier: Members, members: Members): void {
  for (const [id, { name, address, problem }] of members) {
    const before = earlier.get(id);
    const wasHealthy = before !== undefined && before.problem === undefined;
    if (before === undefined) log.info({ id, name }, `Registered Engine ${name} at ${address}`);
    if (problem !== undefined && wasHealthy)
      log.error({ id, name }, `Flagging engine as dead. ${problem}`);
    if (problem === undefined && before?.problem !== undefined)
      log.info({ id, name }, `Engine ${name} came back to life`);
  }
  for (const [id, { name }] of earlier)
    if (!members.has(id)) log.info({ id, name }, `Removed Engine ${name}`);
}
