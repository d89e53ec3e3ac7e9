import { readFile, stat } from 'node:fs/promises';
import type {
  ApiBackend,
  FeatureBackend,
  HostFacts,
  LocalAttachment,
  LocalSwarm,
  SwarmEvent,
  TaskLogQuery,
  TaskLogRecord,
} from '../../api/index.ts';
import { errorMessage } from '../../base/error.ts';
import { describeSnapshot, parseSnapshotFile, saveSnapshotFile } from '../../control/index.ts';
import { type DriverInfo, dataPathDriverName } from '../../data-process/driver-info.ts';
import { segmentMtuBytes } from '../../dataplane/overlay/index.ts';
import { formatProblem } from '../../model/problem-texts.ts';
import { SNAPSHOT_FILE_BYTES_MAX } from '../../model/snapshot-file.ts';
import { invalidRequest } from '../../model/swarm-error.ts';
import type { AttachmentObject, NetworkObject } from '../../model/swarm-model.ts';
import type { StaticFacts } from '../host/facts.ts';
import { sharedNameWarnings } from '../network/attachment-checks.ts';
import { portItems } from '../network/ingress.ts';
import type { ActiveSwarm } from '../swarm/active-swarm.ts';
import { explainRecovery } from '../swarm/recovery-report.ts';
import { describeHost } from '../swarm/status.ts';
import type { SwarmNode } from '../swarm/swarm-node.ts';
import { taskLogs } from '../tasks/task-logs.ts';
import { listFlows } from './flows.ts';
import { assignedAttachments } from './local-tasks.ts';
import { eventOf } from './swarm-events.ts';

export interface BackendOptions
  extends Required<Pick<ApiBackend, 'classic' | 'reload' | 'status' | 'metrics'>> {
  readonly facts: StaticFacts;
  /** Driver to report while the node is not in a swarm. */
  readonly plannedDriver: () => DriverInfo;
  readonly ingressDriver: DriverInfo;
  /** Printed by `docker info`. */
  readonly warnings: readonly string[];
  readonly node: SwarmNode;
  readonly provided: FeatureBackend;
}

export function createBackend(
  options: BackendOptions,
): ApiBackend & { emit(event: Omit<SwarmEvent, 'atMs'>): void } {
  const { node, classic, reload, status, metrics } = options;
  const listeners = new Set<(event: SwarmEvent) => void>();
  const emit = (event: Omit<SwarmEvent, 'atMs'>) => {
    for (const listener of listeners) listener({ ...event, atMs: Date.now() });
  };
  const active = () => node.requireActive();
  const emitAttachment = (action: 'connect' | 'disconnect', attachment: LocalAttachment) =>
    emit({
      kind: 'network',
      action,
      id: attachment.networkId,
      attributes: {
        name: attachment.networkName,
        container: attachment.container ?? attachment.id,
        type: 'overlay',
      },
    });

  node.onManager((manager) =>
    manager.onNewChange((changes) => {
      for (const change of changes) {
        const event = eventOf(change, Date.now());
        if (event !== undefined) for (const listener of listeners) listener(event);
      }
    }),
  );

  return {
    emit,
    classic,
    reload,
    status,
    metrics,
    ...options.provided,
    get manager() {
      return node.active?.manager;
    },
    facts: (): HostFacts => ({
      ...options.facts,
      // Outside a swarm this loads the eBPF programs, which only `docker info` needs.
      get dataPathDriver() {
        return driverOf(options);
      },
      ingressDriver: options.ingressDriver,
      warnings: options.warnings,
    }),
    async problems() {
      await node.active?.data.refreshFacts();
      return node.problems();
    },
    unusedState: () => node.unusedState().map(formatProblem),
    swarm: (): LocalSwarm => node.describe(),
    init: (request) => node.init(request),
    join: (request) => node.join(request),
    leave: (force) => node.leave(force),
    get isReturning() {
      return node.isReturning;
    },
    awaitReturn: () => node.awaitReturn(RETURN_MS_MAX),
    freshen: async () => {
      const staleMs = await node.active?.manager?.fresh();
      return staleMs === undefined ? {} : { staleMs };
    },
    unlock: (key) => node.unlock(key),

    networks: (): readonly NetworkObject[] =>
      node.active?.manager?.networks() ?? node.active?.assignments.networks ?? [],
    networkMtuBytes(network) {
      const underlay = node.active?.underlay;
      return underlay && segmentMtuBytes(network, underlay.mtuBytes, underlay.family);
    },
    attachments: (): readonly AttachmentObject[] =>
      node.active?.manager?.attachments() ?? node.active?.assignments.attachments ?? [],

    async attach(request) {
      const attachment = await active().attach(request);
      emitAttachment('connect', attachment);
      return attachment;
    },
    attachmentWarnings: (attachment) =>
      sharedNameWarnings(attachment, node.active?.assignments.services ?? []),
    async detach(request) {
      const removed = await active().attachments.detach(request);
      for (const attachment of removed) emitAttachment('disconnect', attachment);
      return removed;
    },
    localAttachments: () => node.active?.localAttachments() ?? [],
    assignedAttachments: () => assignedAttachments(node),
    logs: (query, signal) => logsOf(active(), query, signal),

    saveSnapshot: async () => {
      await node.manager.fresh();
      return [saveSnapshotFile(node.manager)];
    },
    inspectSnapshot: async (file) => describeSnapshot(parseSnapshotFile(await readSnapshot(file))),
    restoreSnapshot: async (file) => node.restoreSnapshot(await readSnapshot(file)),
    explainRecovery: () => explainRecovery(node.manager),
    recover: async () => ({ nodeId: await node.forceNewCluster() }),

    flows: (query) => listFlows(active(), query),
    publishedPorts: async () => {
      await active().data.refresh();
      return portItems(active().ingress.stats().ports);
    },
    hostState: () => describeHost(active()),
    onEvent(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
  };
}

function logsOf(
  swarm: ActiveSwarm,
  query: TaskLogQuery,
  signal: AbortSignal,
): AsyncIterable<readonly TaskLogRecord[]> {
  const tasks = ({ serviceIds, taskId }: Pick<TaskLogQuery, 'serviceIds' | 'taskId'>) => {
    const { manager } = swarm;
    if (serviceIds !== undefined)
      return serviceIds.flatMap((id) => manager?.tasksOfService(id) ?? []);
    const task = taskId === undefined ? undefined : manager?.task(taskId);
    return task === undefined ? [] : [task];
  };
  const sources = {
    tasks,
    onTasks: (listener: () => void) =>
      swarm.manager?.onChange(() => listener()) ?? (() => undefined),
    openLogs: (stopped: AbortSignal) => swarm.peers.openLogs(stopped),
    node: (id: string) => swarm.manager?.node(id),
    nodes: () => swarm.manager?.nodes() ?? [],
  };
  return taskLogs(sources, query, signal);
}

function driverOf({ node, plannedDriver }: BackendOptions): HostFacts['dataPathDriver'] {
  const facts = node.active?.data.facts;
  if (facts === undefined) return plannedDriver();
  return { name: dataPathDriverName(facts.driver), reason: facts.reason };
}

/** Time that a request waits for the node to return to its swarm. */
const RETURN_MS_MAX = 5_000;

const readSnapshot = (file: string | AsyncIterable<Uint8Array>) =>
  typeof file === 'string' ? readSnapshotFile(file) : receiveSnapshot(file);

async function receiveSnapshot(upload: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of upload) {
    size += chunk.length;
    if (size <= SNAPSHOT_FILE_BYTES_MAX) chunks.push(chunk);
  }
  if (size <= SNAPSHOT_FILE_BYTES_MAX) return Buffer.concat(chunks);
  throw invalidRequest(
    "the file is too large to be a snapshot: use a file from 'shoal snapshot save'",
  );
}

async function readSnapshotFile(path: string): Promise<Uint8Array> {
  try {
    const { size } = await stat(path);
    if (size <= SNAPSHOT_FILE_BYTES_MAX) return await readFile(path);
  } catch (error) {
    throw invalidRequest(`${path} cannot be read: ${errorMessage(error)}`);
  }
  throw invalidRequest(
    `${path} is too large to be a snapshot: use a file from 'shoal snapshot save'`,
  );
}
