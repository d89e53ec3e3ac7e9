import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { type WriteFailure, WriteWatch } from '../../../src/agent/tasks/write-watch.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { until } from '../../support/until.ts';

const skip = process.getuid?.() !== 0 && 'needs root';

function watchDisk(t: Test, intervalMs: number) {
  const dir = makeTempDir('write-watch-');
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=2m', 'tmpfs', dir]);
  mkdirSync(join(dir, 'host'));
  writeFileSync(join(dir, 'agent.lock'), '1 1');
  const results: (WriteFailure | undefined)[] = [];
  const watch = new WriteWatch(dir, (failure) => void results.push(failure), intervalMs);
  t.teardown(() => {
    watch.close();
    execFileSync('umount', ['--lazy', dir]);
    rmSync(dir, { recursive: true });
  });
  return { dir, watch, results };
}

/** A check may have the lock file open. */
const remount = (dir: string, mode: 'ro' | 'rw') =>
  until(() => {
    try {
      return execFileSync('mount', ['-o', `remount,${mode}`, dir], { stdio: 'pipe' }) !== null;
    } catch {
      return false;
    }
  });

t.test('finds a read-only disk by itself, and notices its recovery', { skip }, async (t) => {
  const { dir, results } = watchDisk(t, 20);
  await remount(dir, 'ro');
  await until(() => results.length > 0);
  t.strictSame(results[0], { path: dir, errno: 'EROFS' });
  await remount(dir, 'rw');
  await until(() => results.at(-1) === undefined);
  t.strictSame(readdirSync(dir).sort(), ['agent.lock', 'host'], 'no probe is left');
});

t.test('a test write decides whether a failure came from the disk', { skip }, async (t) => {
  const { dir, watch, results } = watchDisk(t, 3_600_000);
  await watch.suspect(Object.assign(new Error('of another filesystem'), { code: 'ENOSPC' }));
  t.strictSame(results, [undefined]);
  t.throws(() => writeFileSync(join(dir, 'filler'), Buffer.alloc(4 << 20)), { code: 'ENOSPC' });
  await watch.suspect(new Error('the message of a supervisor, without an errno'));
  t.strictSame(results.at(-1), { path: dir, errno: 'ENOSPC' });
  rmSync(join(dir, 'filler'));
  await watch.suspect(new Error('any'));
  t.equal(results.at(-1), undefined);
});

t.test('writes nothing to a disk that has room', { skip }, async (t) => {
  const { dir, watch, results } = watchDisk(t, 3_600_000);
  execFileSync('mount', ['-o', 'remount,size=1g', dir]);
  const paths = [dir, join(dir, 'host'), join(dir, 'agent.lock')];
  const readTimes = () => paths.map((path) => statSync(path, { bigint: true }).ctimeNs);
  const before = readTimes();
  await watch.suspect(new Error('no such image'));
  t.strictSame([results, readTimes()], [[], before]);
});
