import { setOrDelete } from '../../../base/collections.ts';
import { compareFields } from '../../../base/compare-fields.ts';
import { readLabel } from '../../../model/labels.ts';
import {
  compareTaskStates,
  type ServiceObject,
  type TaskObject,
} from '../../../model/service-model.ts';
import type {
  AttachmentId,
  ConfigId,
  Labels,
  SecretId,
  SecretSpec,
  TaskId,
} from '../../../model/swarm-model.ts';
import type { AssignedCertificate } from '../../wire/certificate-model.ts';
import type { KeyedAttachment } from '../../wire/model.ts';
import type {
  AssignedBlob,
  AssignedConfig,
  AssignedSecret,
  AssignedTask,
} from '../../wire/task-model.ts';
import { withDefaultPrivileges } from './task-privileges.ts';

/** Assignments of one node. Unchanged entries keep their identity, which makes comparisons cheap. */
export interface OwnAssignments {
  /** The node's labels, which decide its sites. */
  readonly nodeLabels?: Labels;
  /** The engine's volumes that hold the data of pinned replicas, running or not. */
  readonly keptVolumes?: readonly string[];
  readonly attachments: ReadonlyMap<AttachmentId, KeyedAttachment>;
  /** `status` may be out of date: it alone does not cause an update, since the node reports it. */
  readonly tasks: ReadonlyMap<TaskId, AssignedTask>;
  /** Secrets and configs used by tasks that should run. */
  readonly secrets: ReadonlyMap<SecretId, AssignedSecret>;
  readonly configs: ReadonlyMap<ConfigId, AssignedConfig>;
  /** Only a node that runs the proxy has certificates. The key is the host name. */
  readonly certificates: ReadonlyMap<string, AssignedCertificate>;
}

export const NO_OWN_ASSIGNMENTS: OwnAssignments = {
  attachments: new Map(),
  tasks: new Map(),
  secrets: new Map(),
  configs: new Map(),
  certificates: new Map(),
};

interface BlobRow {
  readonly version: number;
  readonly spec: SecretSpec;
  readonly data: string;
}

export interface OwnSource {
  readonly nodeLabels?: Labels | undefined;
  readonly keptVolumes?: readonly string[];
  readonly attachments: Iterable<KeyedAttachment>;
  /** All tasks with this node id, including those that are not assigned yet. */
  readonly tasks: Iterable<TaskObject>;
  service(id: TaskObject['serviceId']): ServiceObject | undefined;
  secret(id: SecretId): BlobRow | undefined;
  config(id: ConfigId): BlobRow | undefined;
  /** Returns the certificates that a node with these tasks gets. */
  certificates?(running: readonly TaskObject[]): readonly AssignedCertificate[];
}

/** @param before Assignments sent last; unchanged entries are reused. */
export function projectOwn(source: OwnSource, before: OwnAssignments): OwnAssignments {
  const tasks = new Map<TaskId, AssignedTask>();
  for (const stored of source.tasks) {
    if (!isAssigned(stored)) continue;
    const task = withDefaultPrivileges(stored);
    const known = before.tasks.get(task.id);
    const isUnchanged = known !== undefined && !differsForNode(known, task);
    tasks.set(task.id, isUnchanged ? known : assignedTask(task, source.service(task.serviceId)));
  }
  const { secretIds, configIds } = referencesOf(tasks.values());
  return {
    ...(source.nodeLabels && { nodeLabels: source.nodeLabels }),
    ...(source.keptVolumes && { keptVolumes: source.keptVolumes }),
    attachments: new Map([...source.attachments].map((row) => [row.id, row])),
    tasks,
    secrets: blobsOf(secretIds, (id) => secretOf(id, source.secret(id), before.secrets.get(id))),
    // Data never changes; only labels do, which are not sent.
    configs: blobsOf(configIds, (id) => {
      const row = source.config(id);
      return before.configs.get(id) ?? (row && blobOf(id, row));
    }),
    certificates: new Map(
      source.certificates?.(tasks.values().filter(shouldRun).toArray()).map((row) => {
        const known = before.certificates.get(row.id);
        return [row.id, known !== undefined && isSameCertificate(known, row) ? known : row];
      }),
    ),
  };
}

const isSameCertificate = compareFields<AssignedCertificate>({
  id: 'value',
  chainPem: 'value',
  keyPem: 'value',
  accounts: 'value',
  isMemoryOnly: 'value',
});

function isAssigned({ status }: Pick<TaskObject, 'status'>): boolean {
  return compareTaskStates(status.state, 'assigned') >= 0;
}

const isSameForNode = compareFields<TaskObject>({
  desiredState: 'value',
  spec: 'value',
  nodeId: 'value',
  networks: 'value',
  ports: 'value',
  assignedResources: 'value',
  claims: 'value',
  ruling: 'value',
  switchover: 'value',
  // The node has reported the rest of the status itself.
  status: (a, b) => isAssigned({ status: a }) === isAssigned({ status: b }),
  id: 'ignored',
  version: 'ignored',
  createdAtMs: 'ignored',
  updatedAtMs: 'ignored',
  serviceId: 'ignored',
  serviceName: 'ignored',
  serviceLabels: 'ignored',
  slot: 'ignored',
  specVersion: 'ignored',
  jobIteration: 'ignored',
  startsAtMs: 'ignored',
  runningAtMs: 'ignored',
  endedAtMs: 'ignored',
  predecessor: 'ignored',
  dueMs: 'ignored',
  movedFrom: 'ignored',
  skips: 'ignored',
  keptAt: 'ignored',
  hasServed: 'ignored',
  standsInFor: 'ignored',
  hold: 'ignored',
});

/** Returns true if the node must receive the new version. */
export const differsForNode = (before: TaskObject, after: TaskObject): boolean =>
  !isSameForNode(before, after);

/** Adds the registry credentials while the image may still have to be pulled. */
function assignedTask(task: AssignedTask, service: ServiceObject | undefined): AssignedTask {
  const mayPull = shouldRun(task) && compareTaskStates(task.status.state, 'ready') < 0;
  if (!mayPull || service === undefined) return task;
  const registryAuth =
    task.specVersion === service.specVersion ? service.registryAuth : service.previousRegistryAuth;
  return registryAuth === undefined ? task : { ...task, registryAuth };
}

function shouldRun({ desiredState }: TaskObject): boolean {
  return compareTaskStates(desiredState, 'complete') <= 0;
}

/**
 * Secrets and configs that the node keeps. Manager and agent both derive them from the tasks, so removals
 * need no message.
 */
export function referencesOf(tasks: Iterable<TaskObject>) {
  const secretIds = new Set<SecretId>();
  const configIds = new Set<ConfigId>();
  for (const task of tasks) {
    if (!shouldRun(task)) continue;
    const { secrets = [], configs = [] } = task.spec.container;
    for (const { secretId } of secrets) secretIds.add(secretId);
    for (const { configId } of configs) configIds.add(configId);
  }
  return { secretIds, configIds };
}

function blobsOf<Id, Blob>(
  ids: ReadonlySet<Id>,
  find: (id: Id) => Blob | undefined,
): ReadonlyMap<Id, Blob> {
  const blobs = new Map<Id, Blob>();
  for (const id of ids) setOrDelete(blobs, id, find(id));
  return blobs;
}

function secretOf(
  id: SecretId,
  row: BlobRow | undefined,
  before: AssignedSecret | undefined,
): AssignedSecret | undefined {
  if (row === undefined) return before;
  const storage = readLabel('shoal.secret-storage', row.spec.labels) ?? 'default';
  return before?.storage === storage
    ? before
    : { ...blobOf(id, row), version: row.version, storage };
}

function blobOf<Id extends string>(id: Id, { spec, data }: BlobRow): AssignedBlob<Id> {
  const { name, templating } = spec;
  return { id, name, data, ...(templating !== undefined && { templating }) };
}
