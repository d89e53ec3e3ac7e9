import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { silentLogger } from '../../../src/base/logger.ts';
import { TaskDirectories } from '../../../src/runtime/host/io/task-directories.ts';
import { openHostRuntime, type Runtime } from '../../../src/runtime/index.ts';
import { newTaskId } from '../../conformance/runtime.ts';
import { scratch } from '../../e2e/support/lab.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';

const { signal } = new AbortController();

/** Starts a script as an attempt of a crash loop. The script has an anonymous volume if it names `/shl-data`. */
async function startAttempt(t: Test, script: string, mayComplete = false) {
  const id = newTaskId();
  const open = () => openHostRuntime({ dataDir, log: silentLogger });
  const [dataDir, shared] = [scratch(t), scratch(t)];
  const mounts = [
    { type: 'bind', source: shared, target: '/mnt' } as const,
    ...(script.includes('/shl-data') ? [{ type: 'volume', target: '/shl-data' } as const] : []),
  ];
  const task = {
    ...{ id, name: 'task', labels: {}, network: 'isolated' as const, hosts: [] },
    ...{ secrets: new Map(), configs: new Map(), attempt: { mayComplete } },
    container: { image: 'host', args: ['sh', '-c', script], mounts },
  } as const;
  let runtime: Runtime = await open();
  t.teardown(async () => {
    await runtime.remove(id);
    await runtime.close();
  });
  const start = async () => {
    await runtime.prepare(task, signal);
    await runtime.start(id);
  };
  await start();
  const listFolders = () => new TaskDirectories(dataDir).open();
  return {
    ...{ dataDir, shared, start, listFolders, disk: join(dataDir, 'tasks', id) },
    list: () => runtime.list(),
    release: () => runtime.releaseTask(id),
    remove: () => runtime.remove(id),
    untilExited: () => until(async () => (await runtime.list())[0]?.state === 'exited'),
    /** Replaces the agent. A reboot also empties the memory. */
    async reopen(isReboot = false) {
      if (isReboot) await runtime.releaseTask(id);
      await runtime.close();
      for (const folder of isReboot ? await listFolders() : [])
        rmSync(join(folder.path, '..'), { recursive: folder.isInMemory });
      runtime = await open();
    },
    async readLog(onLine = (_line: string) => {}) {
      const lines: string[] = [];
      for await (const block of runtime.logs(
        id,
        { stdout: true, stderr: true, follow: true },
        signal,
      ))
        for (const { data } of block) {
          lines.push(Buffer.from(data).toString().trim());
          onLine(lines.at(-1) ?? '');
        }
      return lines;
    },
  };
}

const skip = skipUnless('root', 'native');
t.test('an attempt writes nothing to the disk', { skip }, async (t) => {
  const attempt = await startAttempt(t, 'echo cannot start');
  await attempt.untilExited();
  await attempt.reopen();
  t.match(await attempt.list(), [{ state: 'exited', exitCode: 0 }], 'a new agent finds it');
  await attempt.release();
  await attempt.start();
  t.strictSame(await attempt.readLog(), ['cannot start', 'cannot start']);
  const files = readdirSync(attempt.dataDir, { recursive: true }).sort();
  t.strictSame(files, ['tasks', 'trash', 'volumes']);
  await attempt.remove();
  t.strictSame(await attempt.listFolders(), []);
});

t.test('a long log moves to the disk while it is followed', { skip }, async (t) => {
  const waitFor = (name: string) => `until [ -e /mnt/${name} ]; do sleep 0.1; done`;
  const script = `echo 0; ${waitFor('0')}; seq 1 50000; ${waitFor('50000')}; exit 3`;
  const attempt = await startAttempt(t, script);
  const expected = Array.from({ length: 50_001 }, (_, i) => i).join();
  const followed = await attempt.readLog((line) => {
    if (line === '0' || line === '50000') writeFileSync(join(attempt.shared, line), '');
  });
  t.ok(followed.join() === expected, 'no line is lost or repeated');
  await attempt.reopen(true);
  t.match(await attempt.list(), [{ state: 'exited', exitCode: 3 }], 'it outlives a reboot');
  t.ok((await attempt.readLog()).join() === expected);
});

t.test('a success that ends the loop outlives a reboot', { skip }, async (t) => {
  const attempt = await startAttempt(t, 'echo done', true);
  await attempt.untilExited();
  await attempt.reopen(true);
  t.match(await attempt.list(), [{ state: 'exited', exitCode: 0 }]);
  t.strictSame(await attempt.readLog(), ['done']);
});

t.test('an anonymous volume is on the disk', { skip }, async (t) => {
  const attempt = await startAttempt(t, 'echo row > /shl-data/rows');
  await attempt.untilExited();
  t.strictSame(readdirSync(attempt.disk), ['volumes']);
  t.equal(readFileSync(join(attempt.disk, 'volumes/-shl-data/rows'), 'utf8'), 'row\n');
  await attempt.remove();
  t.notOk(existsSync(attempt.disk));
});
