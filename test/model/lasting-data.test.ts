import t from 'tap';
import { locateData } from '../../src/model/data-location.ts';
import { graceOf } from '../../src/model/lasting-data.ts';
import type {
  Mount,
  ServiceObject,
  ServiceSpec,
  TaskObject,
} from '../../src/model/service-model.ts';
import { resolveUpdate } from '../../src/model/update-config.ts';
import { taskObject } from '../support/tasks.ts';

const bind = (source: string, more = {}): Mount => ({
  type: 'bind',
  source,
  target: '/d',
  ...more,
});
const volume = (source: string, options = {}): Mount => ({
  type: 'volume',
  source,
  target: '/d',
  volume: { driver: { name: 'local', options } },
});
const specOf = (mount: Mount, more = {}): ServiceSpec => ({
  name: 'db',
  labels: {},
  mode: { kind: 'replicated', replicas: 1 },
  task: { container: { image: 'pg', mounts: [mount] } },
  ...more,
});
const taskOf = (mount: Mount, status: Partial<TaskObject['status']> = {}): TaskObject => ({
  ...taskObject({ slot: 1, status: { state: 'running', atMs: 0, message: '', ...status } }),
  spec: specOf(mount).task,
});
const found = (transient: string[], shared: string[] = []) => ({
  data: { binds: { transient, shared } },
});
const locate = (spec: ServiceSpec, tasks: TaskObject[] = [], services: ServiceObject[] = []) =>
  locateData({ spec }, { nodes: () => [], services: () => services, pins: undefined, tasks });

t.test('a spec shows which volumes have lasting data', async (t) => {
  for (const [mount, expected] of [
    [volume('data'), 'local'],
    [volume('data', { type: 'nfs' }), 'shared'],
    [volume('data', { type: 'tmpfs' }), undefined],
    [volume(''), undefined],
    [{ ...volume('data'), readOnly: true }, undefined],
  ] as const)
    t.equal(locate(specOf(mount)), expected, JSON.stringify(mount));
  t.equal(locate(specOf(volume('data'), { labels: { 'shoal.volumes': 'free' } })), undefined);
});

t.test("the host's own paths are never a replica's data", async (t) => {
  for (const path of [
    '/var/run/docker.sock',
    '/etc/localtime',
    '/dev/dri',
    '/var/lib/docker/volumes',
    '/',
  ])
    t.equal(locate(specOf(bind(path)), [taskOf(bind(path), found([]))]), undefined, path);
});

t.test("the node's report decides about a bind mount", async (t) => {
  const mount = bind('/srv/db');
  const check = (status: Partial<TaskObject['status']>) =>
    locate(specOf(mount), [taskOf(mount, status)]);
  t.equal(check(found([])), 'local');
  t.equal(check(found([], ['/d'])), 'shared');
  t.equal(check(found(['/d'])), undefined, 'a single file');
  t.equal(check({ ...found([]), state: 'rejected' }), undefined, 'the task never ran');
  t.equal(check({}), undefined, 'the report is still to come');
  t.equal(check({ state: 'failed' }), 'local', 'it will not come');
  t.equal(check({ ...found(['/d']), state: 'failed' }), undefined);
});

t.test("an image's volume is local data, also beside a share", async (t) => {
  const mount = volume('data', { type: 'nfs' });
  const imageVolumes = [{ source: 'own', target: '/var/db' }];
  t.equal(locate(specOf(mount), [taskOf(mount, { data: { imageVolumes } })]), 'local');
});

t.test('a job has only the data that no service mounts', async (t) => {
  const job = (totalCompletions: number) =>
    specOf(volume('data'), { name: 'job', mode: { kind: 'replicated-job', totalCompletions } });
  t.equal(locate(job(1)), 'local');
  t.equal(locate(job(1), [], [{ spec: specOf(volume('data')) } as ServiceObject]), undefined);
  t.equal(locate(job(9)), undefined);
});

t.test('lasting data gets time to stop, and no automatic rollback', async (t) => {
  const mount = bind('/srv/db');
  t.same(graceOf(taskOf(mount)), { graceMs: 120_000, ignoredGraceMs: 10_000 });
  t.same(graceOf(taskOf(mount, found(['/d']))), { graceMs: 10_000 });
  const container = { ...specOf(mount).task.container, stopGracePeriodMs: 5 };
  t.same(graceOf({ ...taskOf(mount), spec: { container } }), { graceMs: 5 });
  const site = specOf(mount, { labels: { 'shoal.http.host': 'a.test' } });
  const actionOf = (spec: ServiceSpec, facts = {}) =>
    resolveUpdate(spec, 'update', facts).failureAction;
  t.equal(actionOf(site), 'rollback');
  t.equal(actionOf(site, { lastingData: 'local' }), 'pause');
  const asked = { ...site, update: { parallelism: 1, failureAction: 'rollback' } } as const;
  t.equal(actionOf(asked, { lastingData: 'local' }), 'rollback');
});
