/** Runs the manager's and the node's side of a switch in this process, on real directories. */
import fs, { existsSync, mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import timers from 'node:timers/promises';
import t, { type Test } from 'tap';
import type { AgentParts } from '../../../../src/agent/swarm/node-feature.js';
import { STOP_MS_MAX, usesData } from '../../../../src/features/backup/restore/core/data-users.js';
import {
  type SwitchParts,
  switchOver,
} from '../../../../src/features/backup/restore/manager/switch-over.js';
import { checkFences, heldFences } from '../../../../src/features/backup/restore/node/fences.js';
import { runStep } from '../../../../src/features/backup/restore/node/steps.js';
import { LEASE_MS } from '../../../../src/features/backup/restore/node/switch.js';
import { Workspace } from '../../../../src/features/backup/restore/node/workspace.js';
import type {
  RestoreJob,
  StepRequest,
} from '../../../../src/features/backup/restore/wire/requests.js';
import { describeUse } from '../../../../src/features/volumes/core/data-use.js';
import { Marks } from '../../../../src/features/volumes/storage/marks.js';
import { openHostStore } from '../../../../src/features/volumes/storage/stores.js';
import { scratch } from '../../../cli/shoal.js';
import { taskObject } from '../../../support/tasks.js';
import { until } from '../../../support/until.js';
import { useVirtualClock } from '../../../support/virtual-clock.js';

const { signal } = new AbortController();
const MARK = { id: 'x', generation: 2, starts: 1, hasFiles: false };
const PREVIOUS = { full: 'old', empty: '', missing: undefined, bind: 'old', isFenced: false };
const RESTORED = { full: 'new', empty: 'new', missing: 'new', bind: 'new', isFenced: false };

function taskMounting(sources: readonly string[], image = 'host') {
  const mounts = sources.map((source, at) => ({
    type: source.startsWith('/') ? ('bind' as const) : ('volume' as const),
    source,
    target: `/${at}`,
  }));
  return taskObject({ container: { image, mounts } });
}

/** A running task with a bind mount, and with volumes that are full, empty and missing. The backup is staged. */
async function openNode(t: Test) {
  const config = { dataDir: scratch(t), hostname: 'a' };
  const store = openHostStore(join(config.dataDir, 'host'));
  const bind = join(config.dataDir, 'bind');
  const folderOf = (name: string) => join(config.dataDir, 'host/volumes', name, '_data');
  const fill = (path: string, text: string) => {
    mkdirSync(path, { recursive: true });
    fs.writeFileSync(join(path, 'rows'), text);
  };
  for (const path of [folderOf('full'), bind]) fill(path, 'old');
  await new Marks().write(folderOf('empty'), MARK);
  fs.chmodSync(folderOf('empty'), 0o710);
  const sources = ['full', 'empty', 'missing', bind].map((source, at) => ({
    name: `s${at}`,
    source,
  }));
  const job: RestoreJob = {
    item: 'db.1',
    attempt: '00000001',
    isDrill: false,
    isDump: false,
    access: { repository: '/unused', password: 'unused' },
    dataSnapshot: '',
    bytes: 1,
    runtime: 'host',
    sources,
  };
  const stage = (attempt: string) =>
    new Workspace(store, { ...job, attempt }).stage(async (directory) => {
      for (const { name } of sources) fill(join(directory, name), 'new');
    }, signal);
  await stage(job.attempt);
  const task = taskMounting(sources.map(({ source }) => source));
  const worker = { state: 'running', polls: 0 };
  const status = () => {
    worker.polls++;
    return { state: worker.state };
  };
  const active = { assignments: { tasks: [task] }, tasks: { worker: { status } } };
  const agent = { config, node: { active, requireActive: () => active } } as unknown as AgentParts;
  const step = (name: StepRequest['step'], more: Partial<StepRequest> = {}, abort = signal) =>
    runStep(agent, { ...job, isLeased: true, ...more, step: name }, abort);
  const read = (path: string) => {
    if (!existsSync(path)) return undefined;
    return readdirSync(path).length > 0 ? readFileSync(join(path, 'rows'), 'utf8') : '';
  };
  const check = { phase: 'start', use: describeUse(task, {})!, others: [] } as const;
  const parts: SwitchParts = {
    item: job.item,
    isMove: false,
    step,
    async stopUsers() {
      worker.state = 'shutdown';
      return () => Promise.reject(new Error('the store was consulted'));
    },
    changePins: () => new Marks().write(folderOf('empty'), { ...MARK, hasFiles: true }),
  };
  const observe = () => ({
    full: read(folderOf('full')),
    empty: read(folderOf('empty')),
    missing: read(folderOf('missing')),
    bind: read(bind),
    isFenced: checkFences(config, check) !== undefined,
  });
  return {
    worker,
    parts,
    step,
    stage,
    observe,
    folderOf,
    async checkUnchanged(when: string) {
      await step('discard');
      const { mark } = await new Marks().read({ folder: folderOf('empty'), isForeign: false });
      t.strictSame(
        {
          ...observe(),
          mark,
          mode: statSync(folderOf('empty')).mode & 0o777,
          volumes: (await store.list()).map(({ name }) => name).sort(),
          binds: readdirSync(config.dataDir).filter((name) => name.startsWith('bind')),
        },
        {
          ...PREVIOUS,
          mark: { ...MARK, schema: 1 },
          mode: 0o710,
          volumes: ['empty', 'full'],
          binds: ['bind'],
        },
        when,
      );
    },
  };
}

const fail = () => Promise.reject(new Error('injected'));
const UNCHANGED = /injected; the data of db\.1 is unchanged$/;

/** Calls `before` ahead of each file operation of these names, until the returned function is called. */
function interceptFiles(names: readonly ('rename' | 'mkdir' | 'rm')[], before: () => void) {
  const original = { ...fs.promises };
  for (const name of names)
    Object.assign(fs.promises, {
      async [name](...args: unknown[]) {
        before();
        return Reflect.apply(original[name], undefined, args);
      },
    });
  syncBuiltinESMExports();
  return () => {
    for (const name of names) Object.assign(fs.promises, { [name]: original[name] });
    syncBuiltinESMExports();
  };
}

t.test('the data is swapped only after the node has seen the task stop', async (t) => {
  const node = await openNode(t);
  const switched = switchOver({ ...node.parts, stopUsers: async () => async () => {} });
  await until(() => node.worker.polls > 1);
  t.strictSame(node.observe(), { ...PREVIOUS, isFenced: true });
  node.worker.state = 'shutdown';
  const kept = await switched;
  t.strictSame(node.observe(), RESTORED);
  t.strictSame(
    kept.map((name) =>
      readFileSync(join(name.startsWith('/') ? name : node.folderOf(name), 'rows'), 'utf8'),
    ),
    ['old', 'old'],
  );
});

t.test('after a failure of any request, the tasks can start on the previous data', async (t) => {
  for (const name of ['fence', 'stopUsers', 'install', 'changePins'] as const)
    for (const isDone of [false, true]) {
      const node = await openNode(t);
      const { parts } = node;
      const spoil = async (work: () => Promise<unknown>) => {
        if (isDone) await work();
        return fail();
      };
      const spoiled =
        name === 'fence' || name === 'install'
          ? {
              step: (step: Parameters<SwitchParts['step']>[0]) =>
                step === name ? spoil(() => parts.step(step)) : parts.step(step),
            }
          : { [name]: () => spoil(parts[name]) };
      await t.rejects(switchOver({ ...parts, ...spoiled }), UNCHANGED);
      await node.checkUnchanged(`${name} fails ${isDone ? 'after' : 'before'} its effect`);
    }
});

t.test('a failure of any file operation brings the previous data back', async (t) => {
  for (let failAt = 0; ; failAt++) {
    const node = await openNode(t);
    let calls = 0;
    const stop = interceptFiles(['rename', 'mkdir', 'rm'], () => {
      if (calls++ === failAt) throw new Error('injected');
    });
    const error = await switchOver(node.parts).then(
      () => undefined,
      (error) => error,
    );
    stop();
    if (calls <= failAt) return void t.ok(failAt > 20, `${failAt} operations were tried`);
    t.match(error?.message, UNCHANGED);
    await node.checkUnchanged(`operation ${failAt} fails`);
  }
});

t.test('whenever the agent dies, the data is whole, or a file keeps the tasks off', async (t) => {
  const node = await openNode(t);
  const seen = new Set<string>();
  const crash = () => {
    const held = [...heldFences];
    heldFences.clear();
    const { isFenced, full, bind, empty } = node.observe();
    const state = isFenced ? 'fenced' : [full, bind, empty].join();
    seen.add(state);
    for (const [path, attempt] of held) heldFences.set(path, attempt);
    return state;
  };
  const stop = interceptFiles(['rename', 'mkdir', 'rm'], crash);
  t.teardown(stop);
  await node.step('fence');
  t.equal(crash(), 'old,old,', 'while the task stops');
  await node.parts.stopUsers();
  await node.step('install');
  t.equal(crash(), 'new,new,new', 'while the pin changes');
  await node.step('undo');
  t.strictSame([...seen].sort(), ['fenced', 'new,new,new', 'old,old,']);
});

t.test('renames that cannot be undone leave the fence until a restore succeeds', async (t) => {
  const node = await openNode(t);
  const stop = interceptFiles(['rename'], () => {
    if (node.observe().bind === 'new') throw new Error('injected');
  });
  await t.rejects(switchOver(node.parts), /injected; no data was deleted.*repeat the command/);
  stop();
  await node.step('discard');
  t.equal(node.observe().isFenced, true);

  // As in the product, each attempt has its own ID, which also names the replaced data.
  const repeat = async (attempt: string, parts: Partial<SwitchParts> = {}) => {
    await node.stage(attempt);
    return switchOver({ ...node.parts, step: (name) => node.step(name, { attempt }), ...parts });
  };
  await t.rejects(repeat('aaaaaaaa', { changePins: fail }), UNCHANGED);
  t.equal(node.observe().isFenced, true, 'a failed repetition keeps the fence');
  await repeat('bbbbbbbb');
  t.strictSame(node.observe(), RESTORED);
});

t.test('a lost connection ends the wait for a task', async (t) => {
  const node = await openNode(t);
  const connection = new AbortController();
  await node.step('fence');
  const installed = node.step('install', {}, connection.signal);
  await until(() => node.worker.polls > 0);
  connection.abort();
  await t.rejects(installed, /aborted/);
  t.strictSame(node.observe(), PREVIOUS);
});

t.test('a task that does not stop fails the switch', async (t) => {
  const clock = useVirtualClock(t, { hasRealIo: true });
  const node = await openNode(t);
  const switched = switchOver({ ...node.parts, stopUsers: async () => async () => {} });
  const rejected = t.rejects(switched, /task web\.1 did not stop.*is unchanged/);
  await until(() => node.worker.polls > 0);
  clock.stall(STOP_MS_MAX + 1);
  await rejected;
  await node.checkUnchanged('the fence is lifted');
});

t.test('the fence is lifted when the manager falls silent', async (t) => {
  const clock = useVirtualClock(t, { hasRealIo: true });
  const outlastLease = () => {
    clock.stall(LEASE_MS);
    return timers.setTimeout(10);
  };
  const node = await openNode(t);
  await node.parts.stopUsers();
  await node.step('fence');
  await outlastLease();
  t.strictSame(node.observe(), PREVIOUS);
  await t.rejects(node.step('install'), /timed out/);

  await node.step('fence', { isLeased: undefined });
  await outlastLease();
  t.equal(node.observe().isFenced, true, 'a manager of release 0.7 may take its time');

  await node.step('fence');
  await node.step('install');
  t.equal(node.observe().isFenced, true);
  await outlastLease();
  await t.rejects(node.step('undo'), /timed out/, 'a task may have written to the restored data');
  t.strictSame(node.observe(), RESTORED);
});

t.test('an attempt that was taken over changes nothing', async (t) => {
  const node = await openNode(t);
  const later = { attempt: '00000002' };
  await node.parts.stopUsers();
  await node.step('fence');
  await node.stage(later.attempt);
  await node.step('fence', later);
  await t.rejects(node.step('install'), /taken over/);
  for (const name of ['unfence', 'discard'] as const) await node.step(name);
  t.strictSame(node.observe(), { ...PREVIOUS, isFenced: true });
  for (const name of ['install', 'discard'] as const) await node.step(name, later);
  t.strictSame(node.observe(), RESTORED);
});

t.test('the restored data stays once the pin may point to it', async (t) => {
  const moved = await openNode(t);
  await t.rejects(
    switchOver({ ...moved.parts, isMove: true, changePins: fail }),
    /injected; the data is restored, but db\.1 may not have moved/,
  );
  t.strictSame(moved.observe(), RESTORED);

  const node = await openNode(t);
  await switchOver({
    ...node.parts,
    step: (name) => (name === 'unfence' ? fail() : node.step(name)),
  });
  await node.step('discard');
  t.strictSame(node.observe(), RESTORED, 'a lost last request does not fail the restore');
});

t.test('for a node of release 0.7, the manager waits for the tasks', async (t) => {
  const run = async (failing: string, wasFenced = false) => {
    const calls: string[] = [];
    const call = async (name: string) => {
      calls.push(name);
      return name === failing ? fail() : { wasFenced };
    };
    const stopUsers = async () => async () => void (await call('wait'));
    const changePins = () => call('pins');
    await switchOver({ item: 'db.1', isMove: false, step: call, stopUsers, changePins }).catch(() =>
      calls.push('failed'),
    );
    return calls.join(' ');
  };
  t.equal(await run(''), 'fence wait install pins unfence');
  t.equal(await run('wait'), 'fence wait unfence failed');
  t.equal(await run('wait', true), 'fence wait failed');
  t.equal(await run('install'), 'fence wait install failed');
});

t.test('a task uses a volume of its own runtime, and a bind mount of any', async (t) => {
  const uses = (mounted: string, image: string, source: string) =>
    usesData(taskMounting([mounted], image), { runtime: 'host', sources: [{ name: 'a', source }] });
  t.equal(uses('data', 'host', 'data'), true);
  t.equal(uses('data', 'host', 'other'), false);
  t.equal(uses('data', 'postgres', 'data'), false);
  t.equal(uses('/srv/db/', 'postgres', '/srv//db'), true);
  t.equal(uses('/srv/db', 'host', '/srv/other'), false);
  t.equal(uses('data', 'host', '/data'), false);
});
