import t from 'tap';
import { describeUse } from '../../../src/features/volumes/core/data-use.ts';
import { NAMESPACE_LABEL } from '../../../src/model/service-model.ts';
import { type TaskOverrides, taskId, taskObject } from '../../support/tasks.ts';

const DATA = { type: 'volume', source: 'data-{{.Task.Slot}}', target: '/d' } as const;
const mounting = (more: TaskOverrides = {}) =>
  taskObject({ container: { mounts: [DATA] }, ...more });

t.test('a task without local data uses none', async (t) => {
  const container = { mounts: [{ type: 'tmpfs' as const, target: '/tmp' }] };
  t.equal(describeUse(mounting({ container }), { 'shoal.volumes': 'pinned' }), undefined);
});

t.test("a use names the replica's volumes, what it writes to, and its claims", async (t) => {
  const mounts = [
    DATA,
    { type: 'volume', source: 'seed', target: '/s', readOnly: true } as const,
    { type: 'bind', source: '/srv/logs', target: '/l' } as const,
  ];
  const volumes = [{ name: 'data-3', runtime: 'engine' as const, generation: 1 }];
  const task = mounting({ slot: 3, container: { image: 'pg', mounts }, claims: { volumes } });
  t.strictSame(describeUse(task, {}), {
    taskId: taskId('task'),
    service: 'web',
    slot: 3,
    isJob: false,
    isPinned: true,
    runtime: 'engine',
    claims: volumes,
    writes: ['data-3', '/srv/logs'],
    sharedWith: [],
    binds: [{ source: '/srv/logs', target: '/l' }],
    hasVolumes: true,
    program: 'pg sleep 1000',
    declared: ['/d', '/s', '/l'],
    volumes: [
      { name: 'seed', runtime: 'engine', target: '/s' },
      { name: 'data-3', runtime: 'engine', target: '/d' },
    ],
  });
  t.equal(describeUse(mounting({ jobIteration: 0 }), {})?.isJob, true);
});

t.test("a task without claims is pinned by its service's present label", async (t) => {
  const task = mounting({ serviceLabels: { 'shoal.volumes': 'pinned' } });
  t.equal(describeUse(mounting(), { 'shoal.volumes': 'pinned' })?.isPinned, true);
  t.equal(describeUse(task, { 'shoal.volumes': 'free' })?.isPinned, false);
  t.equal(describeUse(task, {})?.isPinned, false);
});

t.test("the label's sharers join those of the pin, and may omit the stack's prefix", async (t) => {
  const task = mounting({ claims: { volumes: [], sharedWith: ['old'] } });
  const labels = { 'shoal.volumes.shared-with': 'a,b' };
  t.strictSame(describeUse(task, labels)?.sharedWith, ['old', 'a', 'b']);
  const inStack = describeUse(task, { ...labels, [NAMESPACE_LABEL]: 'shop' });
  t.strictSame(inStack?.sharedWith, ['old', 'a', 'shop_a', 'b', 'shop_b']);
});
