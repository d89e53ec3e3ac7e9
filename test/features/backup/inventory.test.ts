import t from 'tap';
import type { AgentClient } from '../../../src/cli/client/agent-client.ts';
import { formatInventory } from '../../../src/features/backup/cli/inventory.ts';
import { runBackup } from '../../../src/features/backup/cli/run.ts';
import { listMounts, listUnsaved } from '../../../src/features/backup/core/inventory.ts';
import { type PinnedState, planReplicas } from '../../../src/features/backup/core/replicas.ts';
import type { ItemState } from '../../../src/model/backup/state.ts';
import { buildSwarm, mount, PINNED, runningTask, type Sketch, savedItem } from './support/swarm.ts';

const DUMP = { ...PINNED, 'shoal.backup.dump': 'pg_dump' };
const PENDING = 'pending: db.1';
const SAVED = [savedItem('db.1', ['data'])];

const inventoryOf = (state: PinnedState, items: ItemState[] = []) =>
  listMounts(state, planReplicas(state, items), items);
const verdictsOf = (state: PinnedState, items?: ItemState[]) =>
  inventoryOf(state, items).map(
    ({ state, items, label, remedy }) => `${state}: ${label ?? remedy ?? items.join()}`,
  );
const check = (sketches: Sketch[], items?: ItemState[]) =>
  verdictsOf(buildSwarm(...sketches), items);
const countFailing = (...sketches: Sketch[]) =>
  listUnsaved(inventoryOf(buildSwarm(...sketches))).length;
const withDriver = (driver: object) => mount('data', '/d', { volume: { driver } });

t.test('volumes and bind mounts are included without a label', async (t) => {
  const state = buildSwarm({ name: 'web', mounts: [mount('/srv', '/w')] }, {});
  t.strictSame(inventoryOf(state), [
    { service: 'db', target: '/d', source: 'data', state: 'pending', items: ['db.1'] },
    { service: 'web', target: '/w', source: '/srv', state: 'pending', items: ['web.1'] },
  ]);
});

t.test('only lasting data that exists and cannot be saved fails a backup', async (t) => {
  const mounts = [withDriver({ options: { type: 'ext4', device: '/dev/sdb' } })];
  t.equal(countFailing({ mounts }), 1);
  t.equal(countFailing({ mounts, mode: 'global' }), 1);
  t.equal(countFailing({ mounts: [mount('d{{.Task.ID}}')] }), 1);
  t.equal(countFailing({ mounts, labels: { 'shoal.backup.exclude': '/d' } }), 0);
  t.equal(countFailing({ mounts, labels: { 'shoal.volumes': 'free' } }), 0);
  t.equal(countFailing({}), 0);
  t.equal(countFailing({ nodes: [] }), 0, 'it has never started');
  t.equal(countFailing({ isRemoved: true }), 0);
});

t.test('a run whose items all succeed still fails for an unsaved mount', async (t) => {
  t.capture(process.stderr, 'write');
  const run = (sketch: Sketch) => {
    const status = { state: 'idle', run: 1, items: [], mounts: inventoryOf(buildSwarm(sketch)) };
    const call = async (method: string) => (method === 'POST' ? { after: 0 } : status);
    return runBackup({ call } as unknown as AgentClient, {});
  };
  const mounts = [withDriver({ name: 'rexray' })];
  await t.rejects(run({ mounts, nodes: ['a', 'b'] }), /1 of 1 mounts are not saved/);
  await t.resolves(run({ mounts: [mount('')] }));
});

t.test('an anonymous volume is listed as unsaved, but fails no backup', async (t) => {
  const anonymous = mount('', '/a');
  for (const mounts of [[anonymous], [anonymous, mount('data')]]) {
    t.match(check([{ mounts }])[0], /^unsaved: mount a named volume/);
    t.equal(countFailing({ mounts }), 0);
  }
});

t.test('sockets, devices, system files, tmpfs and read-only mounts are not data', async (t) => {
  const paths = [
    '/srv/a.sock',
    '/srv/a.socket',
    '/run/db',
    '/var/run',
    '/dev/sda',
    '/etc/localtime',
    '/',
  ];
  const mounts = [
    ...paths.map((path) => mount(path, path)),
    mount('data', '/a', { readOnly: true }),
    mount('/srv', '/b', { readOnly: true }),
    mount('', '/c', { type: 'tmpfs' }),
    withDriver({ options: { type: 'tmpfs' } }),
  ];
  t.strictSame(check([{ mounts }]), []);
  const similar = ['/runner', '/srv/run', '/srv/a.sockets', '/devices'].map((path) =>
    mount(path, path),
  );
  t.strictSame(check([{ mounts: similar }]), [PENDING, PENDING, PENDING, PENDING]);
});

t.test('a mount counts as saved only once a good backup has it', async (t) => {
  const db = { labels: PINNED, mounts: [mount('data'), mount('added', '/a')] };
  t.strictSame(check([db]), ['pending: db.1', 'pending: db.1']);
  t.strictSame(check([db], SAVED), ['saved: db.1', 'pending: db.1']);
});

t.test('the worst replica decides the state of a mount', async (t) => {
  const db = { labels: PINNED, mounts: [mount('d{{.Task.Slot}}')], nodes: ['a', 'b'] };
  const [first, second] = [savedItem('db.1', ['d1']), savedItem('db.2', ['d2'])];
  t.strictSame(check([db], [first, second]), ['saved: db.1,db.2']);
  t.strictSame(check([db], [first]), ['pending: db.2']);
});

t.test('a dump replaces the mounts that are not copied beside it', async (t) => {
  const labels = { ...DUMP, 'shoal.backup.files': '/up' };
  const db = { labels, mounts: [mount('data'), mount('up', '/up')] };
  const after = (method: 'dump' | 'files') => [savedItem('db.1', ['data', 'up'], { method })];
  t.strictSame(check([db], after('dump')), ['dump: db.1', 'saved: db.1']);
  t.strictSame(check([db], after('files')), ['saved: db.1', 'saved: db.1'], 'it was stopped');
});

t.test('an exclusion names its label', async (t) => {
  const mounts = [mount('data'), mount('cache', '/cache')];
  const exclude = { 'shoal.backup.exclude': '/cache' };
  const excluded = 'excluded: shoal.backup.exclude';
  t.strictSame(check([{ mounts, labels: exclude }]), [PENDING, excluded]);
  t.strictSame(check([{ mounts, labels: { ...PINNED, ...exclude } }], SAVED), [
    'saved: db.1',
    excluded,
  ]);
  t.strictSame(check([{ labels: { 'shoal.volumes': 'free' } }]), ['excluded: shoal.volumes=free']);
});

t.test('a mount that no backup can read is unsaved despite a pin', async (t) => {
  const disk = withDriver({ options: { type: 'ext4', device: '/dev/sdb' } });
  for (const [one, expected] of [
    [mount(''), /^unsaved: mount a named volume/],
    [withDriver({ name: 'rexray' }), /^unsaved: back it up on its storage server/],
    [mount('d{{.Node.ID}}'), /^unsaved: use a source that does not depend/],
    [disk, /^unsaved: use a bind mount/],
  ] as const) {
    // Each of two replicas may have its own volume of a plugin.
    const db = { labels: PINNED, mounts: [one], nodes: ['a', 'b'] };
    t.match(check([db]), [expected]);
    const labels = { ...PINNED, 'shoal.backup.exclude': '/' };
    t.strictSame(check([{ ...db, labels }]), ['excluded: shoal.backup.exclude']);
  }
  for (const driver of [{ options: { type: 'nfs' } }, { name: 'rexray' }])
    t.strictSame(check([{ labels: PINNED, mounts: [withDriver(driver)] }]), [PENDING]);
  t.strictSame(check([{ labels: DUMP, mounts: [disk] }]), ['pending: db.1']);
});

t.test("an image's own volume is saved, unless the spec mounts something there", async (t) => {
  const imageVolumes = ['/var/db', '/x'].map((target, at) => ({ source: `own${at}`, target }));
  const swarm = buildSwarm({ mounts: [mount('data', '/x')], imageVolumes });
  t.strictSame(
    inventoryOf(swarm).map(({ target, source, state }) => [target, source, state]),
    [
      ['/x', 'data', 'pending'],
      ['/var/db', 'own0', 'pending'],
    ],
  );
});

t.test("another service's backup counts only for the same data on the same node", async (t) => {
  const db = { labels: PINNED, mounts: [mount('data'), mount('/srv/db', '/b')] };
  const items = [savedItem('db.1', ['data', '/srv/db'])];
  // It has no backup of its own.
  const labels = { 'shoal.volumes': 'free' };
  const ofWeb = (web: Sketch) => check([db, { name: 'web', labels, ...web }], items)[2];
  const uncovered = 'excluded: shoal.volumes=free';
  t.equal(ofWeb({}), 'saved: db.1');
  t.equal(ofWeb({ nodes: ['b'] }), uncovered);
  t.equal(ofWeb({ nodes: ['a', 'b'] }), uncovered);
  t.equal(ofWeb({ image: 'host' }), uncovered, 'each runtime has its own volumes');
  t.equal(ofWeb({ image: 'host', mounts: [mount('/srv/db/logs/')] }), 'saved: db.1');
  t.equal(ofWeb({ mounts: [mount('/srv')] }), uncovered);
  const former = { ...runningTask('b'), desiredState: 'shutdown' } as const;
  t.equal(ofWeb({ tasks: [former, runningTask('a')] }), 'saved: db.1');
  t.equal(ofWeb({ tasks: [{ ...runningTask('a'), desiredState: 'shutdown' }] }), 'saved: db.1');
  const job = { mode: 'replicated-job', labels: {}, nodes: [] } satisfies Sketch;
  t.equal(ofWeb(job), 'saved: db.1', 'a job follows the pin');
  t.equal(ofWeb({ nodes: [] }), uncovered);
  t.equal(ofWeb({ labels: {}, nodes: ['b'] }), 'pending: web.1');
});

t.test('a pinned service that has no backup of a mount is told why', async (t) => {
  t.match(check([{ labels: PINNED, nodes: [] }]), [/^unsaved: .*'shoal volume pin db\.1 NODE'/]);
  const owner = { labels: { ...PINNED, 'shoal.backup.exclude': '/' } };
  t.equal(
    check([owner, { name: 'job', mode: 'replicated-job', labels: PINNED }])[1],
    'unsaved: remove it from the label shoal.backup.exclude of db',
  );
  const swapped = buildSwarm({ labels: PINNED, mounts: [mount('next')] });
  const claims = [{ name: 'data', target: '/d', generation: 1 }];
  const pins = swapped.pins().map((row) => ({ ...row, pins: [{ ...row.pins[0]!, claims }] }));
  t.match(verdictsOf({ ...swapped, pins: () => pins }, SAVED), [/^unsaved: complete the update/]);
});

t.test('the data of a removed service is listed until it has a new owner', async (t) => {
  const removed = { labels: PINNED, isRemoved: true };
  t.strictSame(check([removed], SAVED), ['saved: db.1']);
  t.match(check([removed]), [/^unsaved: .*'shoal volume release db'/]);
  t.strictSame(check([removed, { name: 'pg', labels: PINNED }], SAVED), ['pending: pg.1']);
});

t.test('a removed service is no item for the data that another has taken over', async (t) => {
  const mounts = [mount('data'), mount('/srv', '/s')];
  const plan = (successor: Sketch) =>
    planReplicas(
      buildSwarm(
        { labels: PINNED, mounts, isRemoved: true },
        { name: 'pg', labels: DUMP, mounts, ...successor },
      ),
      [savedItem('db.1', ['data', '/srv'])],
    ).map(({ item, replica }) => `${item}=${replica.sources.map(({ source }) => source)}`);
  const [old, renamed] = ['db.1=data,/srv', 'pg.1=data,/srv'];
  t.strictSame(plan({}), [renamed]);
  t.strictSame(plan({ mode: 'replicated-job' }), [renamed]);
  t.strictSame(plan({ mounts: [mount('data')] }), ['db.1=/srv', 'pg.1=data']);
  t.strictSame(plan({ image: 'host' }), ['db.1=data', renamed]);
  t.strictSame(plan({ nodes: ['b'] }), [old, renamed]);
  t.strictSame(plan({ labels: {} }), [renamed]);
  t.strictSame(
    plan({ labels: { 'shoal.volumes': 'free' } }),
    [old],
    'a free successor has no backup of its own',
  );
  t.strictSame(plan({ labels: { ...PINNED, 'shoal.backup.exclude': '/' } }), []);
});

t.test('the table has a line for each mount', async (t) => {
  const sketches: Sketch[] = [
    {
      labels: { ...DUMP, 'shoal.backup.files': '/u', 'shoal.backup.exclude': '/c' },
      mounts: [mount('data'), mount('up', '/u'), mount('cache', '/c'), mount('new', '/n')],
    },
    { name: 'web', mounts: [mount('/{{.Task.ID}}\n', '/w')] },
  ];
  const items = [savedItem('db.1', ['data', 'up'], { method: 'dump' })];
  const mounts = inventoryOf(buildSwarm(...sketches), items);
  t.strictSame(formatInventory({ mounts, items: [] }).replace(/ {2,}/g, '|').split('\n'), [
    '',
    'SERVICE|MOUNT|SOURCE|BACKUP',
    'db|/d|data|replaced by the dump of db.1: its files are not saved',
    'db|/u|up|saved in db.1',
    'db|/c|cache|excluded by shoal.backup.exclude',
    'db|/n|new|not saved yet: waits for a backup of db.1',
    'web|/w|/{{.Task.ID}}\\x0a|NOT SAVED: use a source that does not depend on the node or the task',
    '',
  ]);
});

t.test('the list warns about paths that changed during an in-place read', async (t) => {
  const format = (count: number, examples: string[]) => {
    const changes = { count, examples };
    const success = { id: 'b', atMs: 1, method: 'files', bytes: 2, changes } as const;
    return formatInventory({
      mounts: [],
      items: [{ item: 'photos.1', run: 1, isOverdue: false, success }],
    });
  };
  t.match(format(1, ['/photos/a']), /^warning: photos\.1: 1 path changed .*: \/photos\/a\n$/);
  t.equal(format(0, []), '');
});

t.test('a bound volume and a removable disk are data like any other', async (t) => {
  const bound = withDriver({ options: { type: 'none', o: 'bind', device: '/srv' } });
  t.strictSame(check([{ labels: PINNED, mounts: [bound] }]), ['pending: db.1']);
  t.strictSame(check([{ mounts: [mount('/run/media/me/usb')] }]), [PENDING]);
});
