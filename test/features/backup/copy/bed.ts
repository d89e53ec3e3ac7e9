/** Two volumes and real writers, each in a mount namespace of its own as a task is. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { statOf } from '../../../../src/base/io/process-stat.ts';
import { type CopyRequest, copyVolumes } from '../../../../src/features/backup/copy/index.ts';
import { makeTempDir } from '../../../support/cleanup/index.ts';
import { run } from '../../../support/run.ts';
import { until } from '../../../support/until.ts';

export const PYTHON = '/usr/bin/python3';
/** No test depends on the machine's speed. */
const GENEROUS_PAUSE_MS = 120_000;

/** Stores a counter in volume a through a mapping, and then in volume b with write(2). */
export const counterScript = (name: string) => `
a, b = [os.open(v + '/${name}', os.O_RDWR | os.O_CREAT) for v in 'ab']
os.ftruncate(a, 4)
mapped = memoryview(mmap.mmap(a, 4)).cast('I')
for n in itertools.count(1):
    mapped[0] = n
    os.pwrite(b, n.to_bytes(4, 'little'), 0)
    if n == 1: print(flush=True)
    time.sleep(0.002)`;

export const isPaused = (pid: number) => statOf(pid)[0] === 'T';

export function checkCounter(t: Test, root: string, name: string): void {
  const [a = 0, b = 0] = ['a', 'b'].map((v) => readFileSync(join(root, v, name)).readUInt32LE());
  t.ok(b > 0 && (a === b || a === b + 1), `${name} is ${a} and ${b}: one point in time`);
}

/** @param parent The default is on a disk, where /tmp may be a tmpfs. */
export function createBed(t: Test, parent = '/var/tmp') {
  const dir = makeTempDir('shoal-copy é ', parent);
  const [a, b] = [join(dir, 'a/_data'), join(dir, 'b/_data')];
  for (const path of [a, b, `${dir}/view/a`, `${dir}/view/b`]) mkdirSync(path, { recursive: true });
  const sources = Object.entries({ a, b }).map(([name, path]) => ({ name, path }));
  const request = { dataDir: dir, key: 'db.1', sources, pauseMsMax: GENEROUS_PAUSE_MS };

  /** Runs Python beside the mounts `a` and `b`, and waits for its first output. @returns Its pid. */
  async function start(script: string, access: 'rw' | 'ro' = 'rw'): Promise<number> {
    const mount = `for v in a b; do mount -n -o bind,${access} ../$v/_data $v; done; exec "$@"`;
    const python = [PYTHON, '-Sc', `import itertools, mmap, os, time\n${script}`];
    const child = spawn('unshare', ['--mount', 'sh', '-ec', mount, 'sh', ...python], {
      cwd: join(dir, 'view'),
      stdio: ['ignore', 'pipe', 'inherit'],
      detached: true,
    });
    const pid = child.pid as number;
    t.teardown(() => void process.kill(-pid, 'SIGKILL'));
    await once(child.stdout, 'data');
    return pid;
  }

  /** Keeps a pause from completing: a parent in vfork(2) cannot stop while its child waits. @returns The FIFO that ends this. */
  async function startBlocker(): Promise<string> {
    run('mkfifo', join(dir, 'gate'));
    const pid = await start(`print(flush=True)
os.posix_spawn('/bin/true', ['true'], {}, file_actions=[(os.POSIX_SPAWN_OPEN, 9, '../gate', os.O_RDONLY, 0)])
time.sleep(999)`);
    await until(() => statOf(pid)[0] === 'D');
    return join(dir, 'gate');
  }

  const copy = (options: Partial<CopyRequest> = {}) =>
    copyVolumes({ ...request, signal: new AbortController().signal, ...options });
  return { dir, a, b, request, start, startBlocker, copy };
}

/** The case that a copy by timestamps gets wrong. */
export async function checkMappedWriter(t: Test, bed: ReturnType<typeof createBed>) {
  const pid = await bed.start(counterScript('count'));
  const isStale = () => Date.now() - statSync(join(bed.a, 'count')).ctimeMs > 2_100;
  await until('the ctime lags behind the mapped writes', 120_000, isStale);
  const copy = await bed.copy();
  checkCounter(t, copy.root, 'count');
  t.ok(copy.pauseMs > 0, 'the writer was paused');
  t.notOk(isPaused(pid), 'it runs before the copy is released');
  await copy.release();
}
