import {
  cpSync,
  existsSync,
  linkSync,
  mkdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { DataGuard } from '../../../../src/features/volumes/storage/data-guard.ts';
import { LocalVolumes } from '../../../../src/features/volumes/storage/local-volumes.ts';
import { openHostStore } from '../../../../src/features/volumes/storage/stores.ts';
import {
  type DataUse,
  findOtherWriter,
  type TaskClaim,
} from '../../../../src/model/data-identity.ts';
import { makeTempDir } from '../../../support/cleanup/index.ts';

const ID = { name: 'data', runtime: 'host' } as const;
const NEW: TaskClaim = { ...ID, generation: 0, isOpen: true };
let tasks = 0;
const createUse = (more: Partial<DataUse> = {}): DataUse => ({
  taskId: `t${tasks++}`,
  service: 'db',
  slot: 1,
  runtime: 'host',
  isPinned: true,
  isJob: false,
  writes: ['data'],
  sharedWith: [],
  claims: [NEW],
  volumes: [{ name: 'data', target: '/no-such-folder' }],
  ...more,
});

/** Returns a node on whose volume one task has run, and the claim that the store then has. */
async function begin(t: Test) {
  const dir = makeTempDir('shi-');
  const root = join(dir, 'volumes/data');
  mkdirSync(join(root, '_data'), { recursive: true });
  writeFileSync(join(root, '_data/rows'), '1');
  const volumes = new LocalVolumes({ stores: () => [openHostStore(dir)], findTasks: () => [] });
  const node = { id: 'a', hostname: 'a' } as never;
  const guard = new DataGuard({
    volumes,
    node,
    log: { warn: () => t.fail('no warning') } as never,
  });
  t.teardown(() => {
    guard.close();
    rmSync(dir, { recursive: true });
  });
  const start = async (claim: TaskClaim) =>
    (await guard.check({ phase: 'start', use: createUse({ claims: [claim] }), others: [] })).data;
  await start(NEW);
  cpSync(root, join(dir, 'image'), { recursive: true });
  const { name: _, ...version } = (await start(NEW)).versions![0]!;
  return { dir, root, volumes, guard, start, claim: { ...ID, generation: 0, version } };
}

type Node = Awaited<ReturnType<typeof begin>>;
const HARMS: Record<string, (node: Node) => unknown> = {
  missing: ({ root }) => rmSync(root, { recursive: true }),
  emptied: ({ root }) => rmSync(join(root, '_data/rows')),
  'emptied, as a new disk': ({ root }) => {
    rmSync(join(root, '_data/rows'));
    mkdirSync(join(root, '_data/lost+found'));
  },
  'emptied, with its folder': ({ root }) => rmSync(join(root, '_data'), { recursive: true }),
  foreign: ({ root }) => rmSync(join(root, 'shoal-data.json')),
  damaged: ({ root }) => writeFileSync(join(root, 'shoal-data.json'), '{'),
  older: ({ dir, root }) => cpSync(join(dir, 'image'), root, { recursive: true }),
  superseded: ({ volumes, claim }) =>
    volumes.mark(ID, { supersede: { id: claim.version.id, generation: 1, hostname: 'b' } }),
};

for (const [reason, harm] of Object.entries(HARMS))
  t.test(`a replica waits while its volume is ${reason}, until a user chooses`, async (t) => {
    const node = await begin(t);
    const { start, claim, volumes, root } = node;
    await harm(node);
    t.match(await start(claim), { wait: { reason: reason.split(',')[0], volume: /^data$/ } });
    const { mark } = await volumes.mark(ID, {});
    if (mark === undefined) mkdirSync(join(root, '_data'), { recursive: true });
    t.ok(existsSync(join(root, '_data')));
    const chosen = { ...(mark ? { ...ID, version: mark } : NEW), generation: 2 };
    t.match(await start(chosen), { versions: [{ generation: 2 }] });
  });

t.test(
  'a running task gets its identity once, and a late or foreign move marks nothing',
  async (t) => {
    const { guard, start, claim, volumes } = await begin(t);
    const check = { phase: 'adopt', use: createUse({ claims: [claim] }), others: [] } as const;
    for (let i = 0; i < 2; i++)
      t.match(await guard.check(check), { data: { versions: [{ starts: 3 }] } });
    await start({ ...claim, generation: 2 });
    await volumes.mark(ID, { supersede: { id: claim.version.id, generation: 1, hostname: 'b' } });
    await volumes.mark(ID, { supersede: { id: 'other', generation: 9, hostname: 'b' } });
    t.match(await start(claim), { versions: [{ generation: 2, starts: 5 }] });
  },
);

t.test('a start is counted within the file of the mark, unless that has no room', async (t) => {
  const { dir, root, start, claim } = await begin(t);
  const path = join(root, 'shoal-data.json');
  const padded = readFileSync(path, 'utf8').padEnd(400);
  writeFileSync(path, padded);
  const { ino } = statSync(path);
  for (const starts of [3, 4]) t.match(await start(claim), { versions: [{ starts }] });
  t.match(statSync(path), { ino, size: 400 });

  linkSync(path, join(dir, 'backup'));
  await start(claim);
  t.match(JSON.parse(readFileSync(join(dir, 'backup'), 'utf8')), { starts: 4 });
  await start({ ...claim, generation: 1000 });
  t.match(JSON.parse(readFileSync(path, 'utf8')), { starts: 6, generation: 1000 });
});

t.test('who may write beside a pinned replica', async (t) => {
  const free = { service: 'x', isPinned: false, claims: undefined };
  for (const [what, other, mayShare] of [
    ['a renamed service', { service: 'x' }, false],
    ['a service without the label', free, false],
    ['a job without the label', { ...free, isJob: true }, false],
    ['the same replica', {}, false],
    ['another replica', { slot: 2 }, true],
    ['a reader', { ...free, writes: [] }, true],
    ['a pinned job', { service: 'x', isJob: true }, true],
    ['a service that names it', { ...free, sharedWith: ['db'] }, true],
    ['a container with a volume of the same name', { ...free, runtime: 'engine' }, true],
  ] as [string, Partial<DataUse>, boolean][]) {
    const [a, b] = [createUse(), createUse(other)];
    const found = [findOtherWriter(a, [b]), findOtherWriter(b, [a])];
    t.strictSame(
      found.map((wait) => wait === undefined),
      [mayShare, mayShare],
      what,
    );
  }
});

t.test('a task that the managers no longer know shares with no other service', async (t) => {
  const [db, worker] = [createUse(), createUse({ service: 'worker', sharedWith: ['db'] })];
  t.has(findOtherWriter(worker, [{ ...db, isWithdrawn: true }]), { other: 'task db.1' });
  t.has(findOtherWriter(db, [{ ...worker, isWithdrawn: true }]), { other: 'task worker.1' });
});

t.test('a task of a global service waits for that of its removed namesake', async (t) => {
  const task = { slot: 0, claims: undefined };
  t.match(findOtherWriter(createUse(task), [createUse(task)]), {
    reason: 'writer',
    other: 'task db',
  });
  const free = { ...task, isPinned: false };
  t.equal(findOtherWriter(createUse(free), [createUse(free)]), undefined);
});

t.test("a start names the volumes of the task's image", async (t) => {
  const { volumes, claim } = await begin(t);
  const use = createUse({ claims: [claim], hasVolumes: true, declared: ['/c'] });
  const stored = await volumes.listStored('host');
  const anonymous = (taskId: string, target: string) => ({
    ...stored[0]!,
    name: target.slice(1),
    unnamedIn: [{ taskId, target }],
  });
  volumes.listStored = async () => [
    ...stored,
    anonymous(use.taskId, '/a'),
    anonymous('other', '/b'),
    anonymous(use.taskId, '/c'),
  ];
  const guard = new DataGuard({ volumes, node: { id: 'a' }, log: {} } as never);
  t.teardown(() => guard.close());
  t.strictSame((await guard.check({ phase: 'start', use, others: [] })).data.imageVolumes, [
    { source: 'a', target: '/a' },
  ]);
});
