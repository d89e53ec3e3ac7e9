import { mkdirSync, utimesSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';
import { planRequests } from '../../src/faults/core/requests.ts';
import type { ListedFault } from '../../src/faults/wire/messages.ts';
import { isDiskFault, parseFault } from '../../src/faults/wire/syntax.ts';
import {
  explainDataOffDisk,
  explainSharedData,
  listSharedMounts,
  listSplitData,
  type Storage,
  type StoringTask,
} from '../../src/gameday/core/storage-reach.ts';
import { parseScenario } from '../../src/gameday/scenario.ts';
import { requestsDiskFault } from '../../src/gameday/step-spec.ts';
import { surveyStorage } from '../../src/gameday/task-storage.ts';
import type { ScenarioTask } from '../../src/gameday/tasks.ts';
import { scratch } from '../e2e/support/lab.ts';

t.test('the syntax of disk faults', async (t) => {
  for (const [fault, isOfTasks] of [
    ['disk-slow 200ms task:db.1', true],
    ['disk-full service:db,task:web.2', true],
    ['disk-error "Stack:app"', true],
    ['disk-slow 200ms node1,@leader', false],
    ['pause task:disk-full.1', false],
  ] as const)
    t.strictSame(
      [isDiskFault(parseFault({ fault })), requestsDiskFault({ fault })],
      [isOfTasks, isOfTasks],
      fault,
    );
  for (const fault of ['disk-full node1', 'disk-error task:a.1|task:b.1', 'disk-slow 1s port:80'])
    t.throws(() => parseFault({ fault }), /needs one list of tasks.*for example disk-/, fault);
  t.throws(() => parseFault({ fault: 'disk-slow task:db.1' }), /needs a duration/);
});

t.test('outside a lab, disk faults of tasks are refused', async (t) => {
  const fresh = { origin: () => ({ id: '', by: '' }), seed: () => 0 };
  const swarm = { nodes: [], defaults: {}, parties: () => [] };
  for (const fault of ['disk-full task:db.1', 'disk-slow 1s service:db']) {
    t.throws(() => planRequests([{ fault }], swarm, fresh), /disks of a lab.*'compose'/);
    t.throws(() => parseScenario({ steps: [{ fault }] }, 'x.yml', {}), /needs 'compose'/);
  }
  t.ok(parseScenario({ steps: [{ fault: 'disk-slow 1s @leader' }] }, 'x.yml', {}));
});

const mount = (kind: Storage['kind'], hasData = true): Storage => ({
  kind,
  target: '/data',
  identity: kind,
  hasData,
});
const task = (name: string, storage: Storage[], more: Partial<StoringTask> = {}): StoringTask => ({
  name,
  nodeId: name,
  cluster: name.split('.')[0]!,
  isHit: true,
  isAddressed: false,
  storage,
  ...more,
});

t.test('a fault of disks must reach the data', async (t) => {
  const other = task('other.1', [mount('volume')]);
  const explain = (storage: Storage[], isAddressed = true) =>
    explainDataOffDisk([task('db.1', storage, { isAddressed }), other], true);
  t.match(
    explain([mount('bind')], false),
    /^db.1 keeps its data in the bind mount \/data.*volume$/,
  );
  t.match(explain([mount('bind'), mount('volume', false)]), 'the bind mount');
  t.match(explain([mount('tmpfs')]), 'the tmpfs /data');
  t.match(explain([mount('layer')]), "its container's own files");
  t.equal(explain([mount('volume'), mount('bind'), mount('layer')]), undefined, 'logs');
  t.equal(explain([mount('bind', false)]), undefined, 'source code');
  t.equal(explain([mount('layer')], false), undefined, "a bystander's temporary files");
  const warn = (...storage: Storage[]) => listSplitData([task('db.1', storage)]).join();
  t.match(warn(mount('volume'), mount('bind')), 'db.1 also has data in the bind mount /data');
  t.equal(warn(mount('volume'), { ...mount('bind'), isDoubtful: true }) + warn(mount('bind')), '');
  t.equal(explain([]), undefined, 'a client');
  t.match(
    explainDataOffDisk([task('db.1', []), { ...other, isHit: false }], true),
    'none of its tasks',
  );
  t.equal(
    explainDataOffDisk([task('web.1', [mount('layer')])], false),
    undefined,
    'a stateless node loses power',
  );
  t.equal(explainDataOffDisk([], true), undefined);
});

t.test('a fault must separate replicas that it puts on different sides', async (t) => {
  const judge = (storage: Storage[], second: Partial<StoringTask> = {}) => {
    const tasks = [task('db.1', storage), task('db.2', storage, { isHit: false, ...second })];
    return [listSharedMounts(tasks).length, explainSharedData(tasks) !== undefined];
  };
  t.strictSame(judge([mount('bind')]), [1, true]);
  t.strictSame(judge([mount('bind', false)]), [1, false], 'nothing was written');
  t.strictSame(judge([mount('bind'), mount('volume')]), [1, false], 'shared logs');
  t.strictSame(judge([mount('bind')], { isHit: true }), [1, false], 'both are on one side');
  t.strictSame(judge([mount('bind')], { nodeId: 'db.1' }), [0, false], 'one host would share it');
  t.strictSame(judge([mount('bind')], { cluster: 'web' }), [0, false], 'not replicas');
  t.strictSame(judge([mount('tmpfs')]), [0, false]);
});

t.test(
  'only writable directories are flagged',
  { skip: process.platform !== 'linux' },
  async (t) => {
    const dir = scratch(t);
    for (const name of ['new/deep', 'old']) {
      mkdirSync(join(dir, name), { recursive: true });
      writeFileSync(join(dir, name, 'file'), '');
    }
    utimesSync(join(dir, 'old/file'), 1, 1);
    const survey = async (path: string, ReadOnly = false) => {
      const mounts = [{ Type: 'bind', Target: join(dir, path), ReadOnly }];
      const running = ['db.1', 'db.2'].map(
        (name) => ({ name, nodeId: name, services: ['db'], pid: process.pid, mounts }) as unknown,
      ) as ScenarioTask[];
      const storage = {
        deployedAtMs: 2_000,
        checksData: true,
        clusterOf: () => ['db'],
        listAddressed: () => [],
      };
      const state = { warnings: new Set<string>() };
      const request = { fault: 'partition task:db.1' };
      const step = { faults: [request], unsynced: undefined };
      const explain = await surveyStorage({ storage, state }, step, running);
      const { unreachedStorage } = explain(parseFault(request) as unknown as ListedFault, ['db.1']);
      return [state.warnings.size, unreachedStorage !== undefined];
    };
    t.strictSame(await survey('new'), [1, true]);
    t.strictSame(await survey('old'), [1, false]);
    t.strictSame(await survey('new', true), [0, false]);
    t.strictSame(await survey('new/deep/file'), [0, false]);
  },
);

t.test(
  'the data is where the values are, and logs are not data',
  { skip: process.platform !== 'linux' },
  async (t) => {
    const LOG = '05 Jan 12:00:01 SET 1234567890';
    type Files = Record<string, string>;
    const judge = async (bind: Files, volume: Files, fault: string, checksData = true) => {
      const dir = scratch(t);
      const mounts = Object.entries({ bind, volume }).flatMap(([Type, files]) =>
        Object.entries(files).map(([path, content]) => {
          mkdirSync(dirname(join(dir, Type, path)), { recursive: true });
          writeFileSync(join(dir, Type, path), content);
          return { Type, Source: 'x', Target: join(dir, Type, path.split('/')[0]!) };
        }),
      );
      const running = ['db.1', 'db.2'].map(
        (name) => ({ name, nodeId: name, services: ['db'], pid: process.pid, mounts }) as unknown,
      ) as ScenarioTask[];
      const writing = { sinceMs: 0, hasValue: (text: string) => text.includes('1234567890') };
      const storage = {
        deployedAtMs: 0,
        checksData,
        ...(checksData && { writing }),
        clusterOf: () => ['db'],
        listAddressed: () => [],
      };
      const unsynced = fault.startsWith('reboot') ? 'drop' : undefined;
      const explain = await surveyStorage(
        { storage, state: { warnings: new Set() } },
        { faults: [{ fault }], unsynced },
        running,
      );
      return (
        'unreachedStorage' in explain(parseFault({ fault }) as unknown as ListedFault, ['db.1'])
      );
    };
    const cases: [bind: Files, volume: Files, isUnreached: boolean][] = [
      [{ 'logs/access': 'GET /add/1234567890' }, {}, false],
      [{ 'out/app.log': LOG }, {}, false],
      [{ 'run/db.pid': '7' }, {}, false],
      [{ 'app/__pycache__/db.pyc': '\0' }, {}, false],
      [{ 'data/values': '1234567890' }, {}, true],
      [{ 'data/wal.log': '1234567890' }, {}, true],
      [{ 'data/aof': `${'x'.repeat(200_000)} 1234567890` }, {}, true],
      [{ 'logs/0.log': `\0${LOG}` }, {}, true],
      [{ 'data/aof': '1234567890' }, { 'out/redis.log': LOG }, true],
      [{ 'data/wal': '\0' }, { 'out/messages': 'started' }, true],
      [{ 'data/s.db': '\0' }, { 'out/access.log': 'GET /add?v=1234567890' }, true],
      [{ 'out/access.log': 'GET /add?v=1234567890' }, { 'data/s.db': '\0' }, false],
      [{ 'out/access.log': '1234567890' }, { 'data/wal.log': '1234567890' }, false],
      [{ 'export/all.csv': '1234567890' }, { 'data/wal': '\0' }, false],
    ];
    for (const [bind, volume, isUnreached] of cases)
      for (const fault of ['partition task:db.1', 'reboot node1']) {
        const name = `${fault}: ${Object.keys({ ...bind, ...volume })}`;
        t.equal(await judge(bind, volume, fault), isUnreached, name);
        t.equal(await judge(bind, volume, fault, false), false, `${name}, if no data is checked`);
      }
    for (const checksData of [true, false])
      t.ok(
        await judge(
          { 'data/aof': '1234567890' },
          { 'logs/redis': LOG },
          'disk-full task:db.1',
          checksData,
        ),
      );
  },
);
