/** Runs the manager's and the node's side of a switch in this process, on real directories. */
import fs, { existsSync, mkdirSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import timers from 'node:timers/promises';
import t from 'tap';
import { STOP_MS_MAX, usesData } from '../../../../src/features/backup/restore/core/data-users.ts';
import {
  type SwitchParts,
  switchOver,
} from '../../../../src/features/backup/restore/manager/switch-over.ts';
import { heldFences } from '../../../../src/features/backup/restore/node/fences.ts';
import {
  resolveJournal,
  writeJournal,
} from '../../../../src/features/backup/restore/node/journal.ts';
import { Swaps } from '../../../../src/features/backup/restore/node/swaps.ts';
import { LEASE_MS } from '../../../../src/features/backup/restore/node/switch.ts';
import { openHostStore } from '../../../../src/features/volumes/storage/stores.ts';
import { scratch } from '../../../cli/shoal.ts';
import { until } from '../../../support/until.ts';
import { useVirtualClock } from '../../../support/virtual-clock.ts';
import {
  dieAt,
  interceptFiles,
  MEMBER,
  openMember,
  openNode,
  PREVIOUS,
  RESTORED,
  taskMounting,
} from '../support/switch-node.ts';

const fail = () => Promise.reject(new Error('injected'));
const UNCHANGED = /injected; the data of db\.1 is unchanged$/;

t.test('the data is swapped only after the node has seen the task stop', async (t) => {
  const node = await openNode(t);
  const switched = switchOver({ ...node.parts, stopUsers: async () => {} });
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
  const switched = switchOver({ ...node.parts, stopUsers: async () => {} });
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

t.test('a member waits for the decision, even without its manager and its memory', async (t) => {
  const node = await openMember(t);
  await node.step('install', MEMBER);
  await node.step('discard');
  await node.resolve('commit', '0000000f');
  t.strictSame(node.observe(), { ...RESTORED, isFenced: true });
  await node.resolve('commit');
  t.strictSame(node.observe(), RESTORED);
  await node.resolve('abort');
  t.strictSame(node.observe(), RESTORED, 'data without a fence is never touched');

  const aborted = await openMember(t);
  await aborted.step('install', MEMBER);
  await aborted.resolve('abort');
  await aborted.checkUnchanged('an abort leaves nothing behind');
});

t.test('a revert brings the previous data back, and keeps what was written since', async (t) => {
  const node = await openMember(t);
  const { kept } = (await node.step('install', MEMBER)) as { kept: string[] };
  await node.resolve('commit');
  fs.writeFileSync(join(node.folderOf('full'), 'rows'), 'written');
  const prepare = async (attempt: string, reverts = '00000001') => {
    for (const step of ['fence', 'install'] as const)
      await node.step(step, { ...MEMBER, attempt, reverts });
  };
  await t.rejects(prepare('00000002', '0000000f'), /another restore has replaced/);
  await prepare('00000003');
  await node.resolve('abort', '00000003');
  t.strictSame(node.observe(), { ...RESTORED, full: 'written' });

  const keptPath = node.folderOf(kept[1] ?? '');
  fs.renameSync(keptPath, `${keptPath}.away`);
  await t.rejects(prepare('00000004'), /was removed or moved/);
  fs.renameSync(`${keptPath}.away`, keptPath);

  await prepare('00000005');
  await node.resolve('commit');
  t.equal(node.observe().isFenced, true, 'a repeated decision of the restore lifts no later fence');
  await node.resolve('commit', '00000005');
  t.strictSame(node.observe(), PREVIOUS);
  t.equal(readFileSync(join(keptPath, 'rows'), 'utf8'), 'written');
});

t.test('a mount point gets its entries back, whatever was done to the restored ones', async (t) => {
  const dir = scratch(t);
  const [target, staged, fence] = ['target', 'staged', 'fence'].map((name) => join(dir, name)) as [
    string,
    string,
    string,
  ];
  const files = ['target/a', 'target/b', 'target/stays', 'staged/a', 'staged/c'];
  for (const path of [target, staged]) mkdirSync(path);
  for (const name of files) fs.writeFileSync(join(dir, name), name);
  const store = openHostStore(dir);
  const swaps = new Swaps(store);
  const kept = join(target, '.shoal-replaced-1');
  await swaps.addEntries({ staged, target, kept, stays: (name) => name === 'stays' });
  const journal = join(dir, 'journal');
  const record = {
    attempt: 'a',
    holder: 'a',
    fences: [fence],
    inherited: [],
    places: swaps.places,
  };
  await writeJournal(journal, { schema: 1, runtime: 'host', ...record });
  fs.writeFileSync(fence, 'a');
  await swaps.apply();
  fs.renameSync(join(target, 'c'), join(target, 'b'));
  const read = (path: string) =>
    readdirSync(path).flatMap((name) =>
      name[0] === '.' ? [] : readFileSync(join(path, name), 'utf8'),
    );
  const abort = () => resolveJournal(journal, 'a', 'abort', () => store);
  for (let count = 0; await dieAt(count, abort);) count++;
  t.strictSame(read(target), files.slice(0, 3));
  t.strictSame(read(`${kept}.restored`), files.slice(3));
  t.notOk(existsSync(fence));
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
