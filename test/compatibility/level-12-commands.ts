/** Commands for the golden logs that reach the fields and rules of feature level 12, which random commands miss. */
import type { CommandBody } from '../../src/control/store/core/command.ts';
import { ONLY_ROW, type ReadonlyState } from '../../src/control/store/core/state.ts';
import type {
  NewTask,
  ServiceSpec,
  TaskStatus,
  UpdateStatus,
} from '../../src/model/service-model.ts';
import type { ServiceId, TaskId } from '../../src/model/swarm-model.ts';
import type { UpdateFinding } from '../../src/model/updates/verdict.ts';
import { serviceId, serviceSpec, taskId } from '../control/store/core/commands.ts';
import { networkId, networkSpec, node, nodeId } from '../control/support.ts';

const NODE = nodeId(120);

const readVersions = (state: ReadonlyState, id: ServiceId) =>
  state.row('service', id) ?? { version: 0, specVersion: 0 };

const update = (state: ReadonlyState, id: ServiceId, spec?: ServiceSpec) =>
  ({
    kind: 'service_update',
    id,
    version: readVersions(state, id).version,
    authFrom: 'spec',
    ...(spec && { spec }),
  }) as const;

const createTask = (
  state: ReadonlyState,
  task: Pick<NewTask, 'id' | 'serviceId'> & Partial<NewTask>,
): CommandBody => ({
  kind: 'task_create',
  task: {
    specVersion: readVersions(state, task.serviceId).specVersion,
    slot: 1,
    nodeId: NODE,
    desiredState: 'running',
    status: { state: 'assigned', atMs: 1, message: '' },
    ...task,
  },
});

const report = (taskId: TaskId, status: Omit<TaskStatus, 'atMs' | 'message'>): CommandBody => ({
  kind: 'task_status',
  reports: [{ taskId, status: { atMs: 1, message: '', ...status } }],
});

const setStatus = (state: ReadonlyState, id: ServiceId, updateStatus: UpdateStatus) =>
  ({
    kind: 'service_status',
    id,
    specVersion: readVersions(state, id).specVersion,
    updateStatus,
  }) as const;

const pausedFor = (finding: UpdateFinding): UpdateStatus => ({
  state: 'paused',
  message: '',
  verdict: { state: 'paused', finding },
});

/** Rows of level 11 whose messages the raise to level 12 converts: a node that has left, and a readiness timeout. */
export function* untypedFacts(state: ReadonlyState): Generator<CommandBody> {
  const id = serviceId(120);
  yield { kind: 'cluster_level', level: 11 };
  yield { kind: 'node_create', node: node(nodeId(121)) };
  yield { kind: 'node_leave', nodeId: nodeId(121) };
  yield { kind: 'service_create', id, spec: serviceSpec('timed-out') };
  const evidence = 'not ready after 300 s: port 80 is closed; it listens on no port: open it';
  yield setStatus(state, id, pausedFor({ cause: 'task-failed', evidence }));
}

/** A version that times out is held for its stack, continued, replaced, and then restored by force. */
function* forcedRollback(state: ReadonlyState): Generator<CommandBody> {
  const id = serviceId(121);
  const placement = { constraints: ['node.labels.zone==*'], needsLabels: true } as const;
  const specOf = (image: string) =>
    serviceSpec('forced', { task: { container: { image }, placement } });
  const causes = ['notReady'];
  yield { kind: 'service_create', id, spec: specOf('first') };
  yield createTask(state, { id: taskId(120), serviceId: id });
  yield report(taskId(120), { state: 'failed', error: 'bad', causes });
  yield setStatus(state, id, {
    ...pausedFor({ cause: 'task-failed', evidence: 'bad', taskCauses: causes }),
    deferral: { sinceMs: 1, retries: 1, retriedAtMs: 2 },
  });
  yield { kind: 'service_continue', id };
  yield update(state, id, specOf('second'));
  yield update(state, id);
  yield { ...update(state, id), isForced: true };
}

/** A replica on shared storage gets a stand-in, and its backup is marked. */
function* sharedReplica(state: ReadonlyState): Generator<CommandBody> {
  const id = serviceId(122);
  const mounts = [{ type: 'bind', source: '/mnt/nfs/db', target: '/data' }] as const;
  const labels = { 'shoal.backup.shared': 'true', 'shoal.cluster': 'db,together' };
  const spec = serviceSpec('shared', { labels, task: { container: { image: 'db', mounts } } });
  yield { kind: 'service_create', id, spec };
  yield createTask(state, { id: taskId(121), serviceId: id });
  yield createTask(state, { id: taskId(122), serviceId: id, standsInFor: taskId(121) });
  const { run = 0 } = state.row('backup', ONLY_ROW) ?? {};
  const success = { id: 'c', atMs: 1, method: 'files', bytes: 1, doubt: 'crashing' } as const;
  yield { kind: 'backup_event', event: { type: 'item', run, item: 'shared.1', success } };
}

/** Two sites share a port. A second service of one site may not, nor one that lacks the site's constraint. */
function* sitePorts(): Generator<CommandBody> {
  const ports = [
    { protocol: 'tcp', targetPort: 80, publishedPort: 1200, publishMode: 'ingress' },
  ] as const;
  for (const [at, site] of ['berlin', 'paris', 'Berlin', 'lyon'].entries())
    yield {
      kind: 'service_create',
      id: serviceId(123 + at),
      spec: serviceSpec(`site${at}`, {
        labels: {
          'shoal.site': `site=${site}`,
          'shoal.egress': 'failover',
          'shoal.stack.after': 'shared:healthy',
        },
        task: {
          container: { image: 'web' },
          placement: { constraints: site === 'lyon' ? [] : [`node.labels.site==${site}`] },
        },
        endpoint: { mode: 'vip', ports },
      }),
    };
}

/** A stack's rollback withdraws a job's version that has not reached a node, so the earlier one does not run again. */
function* withdrawnRun(state: ReadonlyState): Generator<CommandBody> {
  const id = serviceId(127);
  const specOf = (image: string) =>
    serviceSpec('till_migrate', {
      labels: { 'com.docker.stack.namespace': 'till' },
      task: { container: { image } },
      mode: { kind: 'global-job' },
    });
  yield { kind: 'service_create', id, spec: specOf('first') };
  yield createTask(state, { id: taskId(123), serviceId: id, desiredState: 'complete' });
  yield report(taskId(123), { state: 'complete' });
  yield update(state, id, specOf('second'));
  const turn = { stack: 'till', id: 'turn' };
  const { version = 0 } = state.row('stack', 'till') ?? {};
  const origin = { kind: 'rollback', to: 1, fleetRelease: 3 } as const;
  yield { kind: 'stack_turn', turn, action: 'take', version, origin };
  yield { ...update(state, id, specOf('first')), turn };
}

export function* additionsOfLevel12(state: ReadonlyState): Generator<CommandBody> {
  const base = node(NODE);
  const shares = [{ source: '/mnt/nfs', type: 'nfs4' }];
  yield {
    kind: 'node_create',
    node: {
      ...base,
      spec: { ...base.spec, labels: { 'shoal.preferred-uplink': 'wwan0' } },
      description: { ...base.description, shares },
    },
  };
  yield* forcedRollback(state);
  yield* sharedReplica(state);
  yield* sitePorts();
  yield* withdrawnRun(state);
}

/** A task of the HTTP proxy is attached to a site's network, and detached when it has ended. */
export function* proxyAttachments(state: ReadonlyState): Generator<CommandBody> {
  const [proxy, site, task] = [serviceId(128), serviceId(129), taskId(124)];
  const specOn = (name: string, network: number, labels: ServiceSpec['labels']) =>
    serviceSpec(name, {
      labels,
      task: { container: { image: name }, networks: [{ target: networkId(network) }] },
    });
  yield { kind: 'network_create', id: networkId(120), spec: networkSpec('edge') };
  yield { kind: 'network_create', id: networkId(121), spec: networkSpec('blog') };
  const spec = specOn('proxy', 120, { 'shoal.http.proxy': 'true' });
  yield { kind: 'service_create', id: proxy, spec };
  const routed = specOn('blog', 121, { 'shoal.http.host': 'blog.example.com' });
  yield { kind: 'service_create', id: site, spec: routed };
  yield createTask(state, { id: task, serviceId: proxy });
  yield { kind: 'proxy_attach' };
  yield report(task, { state: 'failed' });
  yield { kind: 'proxy_attach' };
}
