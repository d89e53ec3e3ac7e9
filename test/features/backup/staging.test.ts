import t from 'tap';
import { describeLoader, nameStaged } from '../../../src/features/backup/restore/core/staging.ts';
import type { Mount, TaskSpec } from '../../../src/model/service-model.ts';
import { serviceSpec } from '../../control/store/core/commands.ts';

const JOB = {
  item: 'db.2',
  attempt: '0000000a',
  isDrill: false,
  sources: [
    { name: 'data', source: 'data' },
    { name: '_srv', source: '/srv/db/' },
  ],
} as const;
const DRILL = { ...JOB, isDrill: true };

const loaderOf = (task: TaskSpec, isDrill = false) =>
  describeLoader(serviceSpec('db', { task }), 2, 'n1', isDrill ? DRILL : JOB);

t.test('a bind mount is staged beside its source, except in a drill', async (t) => {
  t.match(nameStaged(JOB, 'data'), /^shoal-restore-[\da-f]{12}-0000000a-[\da-f]{12}$/);
  t.match(nameStaged(JOB, '/srv/db/'), /^\/srv\/db\.shoal-restore-[\da-f]{12}-0000000a$/);
  t.match(nameStaged(DRILL, '/srv/db/'), /^shoal-drill-[\da-f]{12}-0000000a-[\da-f]{12}$/);
});

t.test('the loader runs once on the chosen node, without a health check', async (t) => {
  const { mode, task } = loaderOf({
    container: { image: 'pg', labels: { a: 'b' }, health: { test: ['CMD', 'pg_isready'] } },
    restart: { condition: 'any' },
    placement: { constraints: ['node.labels.db==yes'] },
  });
  t.strictSame(mode, { kind: 'replicated', replicas: 1 });
  t.strictSame(task, {
    container: {
      image: 'pg',
      stopGracePeriodMs: 60_000,
      env: [],
      mounts: [],
      health: { test: ['NONE'] },
    },
    restart: { condition: 'none' },
    placement: { constraints: ['node.id==n1'] },
    networks: [{ target: 'none' }],
  });
});

t.test("the loader has the replica's names and limits, but reserves nothing", async (t) => {
  const name = '{{.Service.Name}}-{{.Task.Slot}}';
  const limits = { memoryBytes: 2 ** 30 };
  const { container, resources } = loaderOf({
    container: { image: 'pg', hostname: name, env: [`NAME=${name}`] },
    resources: { limits, reservations: limits },
  }).task;
  t.strictSame([container.hostname, container.env], ['db-2', ['NAME=db-2']]);
  t.strictSame(resources, { limits });
});

t.test('a staged mount keeps its options, unless a drill turns a bind into a volume', async (t) => {
  const bind: Mount = { type: 'bind', source: '/srv/db/', target: '/b', consistency: 'cached' };
  const volume: Mount = { type: 'volume', source: 'data', target: '/d', volume: { noCopy: true } };
  const tmpfs: Mount = { type: 'tmpfs', target: '/tmp' };
  const task = { container: { image: 'pg', mounts: [bind, volume, tmpfs] } };
  t.strictSame(loaderOf(task).task.container.mounts, [
    { ...bind, source: nameStaged(JOB, '/srv/db/') },
    { ...volume, source: nameStaged(JOB, 'data') },
    tmpfs,
  ]);
  t.strictSame(loaderOf(task, true).task.container.mounts, [
    { type: 'volume', source: nameStaged(DRILL, '/srv/db/'), target: '/b' },
    { ...volume, source: nameStaged(DRILL, 'data') },
    tmpfs,
  ]);
});

t.test('the loader does not bind a staged volume to the live directory', async (t) => {
  const volume = {
    noCopy: true,
    driver: { name: 'local', options: { o: 'bind', device: '/srv' } },
  };
  const mounts: Mount[] = [{ type: 'volume', source: 'data', target: '/d', volume }];
  const { container } = loaderOf({ container: { image: 'pg', mounts } }).task;
  t.strictSame(container.mounts?.[0]?.volume, { noCopy: true });
});
