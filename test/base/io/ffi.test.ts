import { execFileSync, spawn } from 'node:child_process';
import { closeSync, constants, openSync, readSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import t, { type Test } from 'tap';
import { pollReadable } from '../../../src/base/io/ffi.ts';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { until } from '../../support/until.ts';

/** Polls a pipe, and reads one byte at each call. */
function pollPipe(t: Test, onByte: () => void) {
  const folder = makeTempDir('shoal-poll-');
  const path = join(folder, 'pipe');
  execFileSync('mkfifo', [path]);
  const fd = openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
  const poll = pollReadable(fd, () => {
    readSync(fd, Buffer.alloc(1));
    onByte();
  });
  t.teardown(() => {
    poll.close();
    closeSync(fd);
    rmSync(folder, { recursive: true });
  });
  return { poll, write: () => writeSync(fd, 'x') };
}

t.test('ticks and promises of the callback run without another event', async (t) => {
  // Any event would run them, so the process must have none after its start.
  const source = pathToFileURL(join(packageRoot(), 'src/base/io/ffi.ts'));
  const script = `
    import { writeSync } from 'node:fs';
    import { pollReadable } from '${source}';
    globalThis.poll = pollReadable(0, () => {
      poll.stop();
      process.nextTick(() => writeSync(1, 'tick '));
      queueMicrotask(() => writeSync(1, 'promise'));
      setTimeout(() => {}, 60_000);
    });
    setTimeout(() => writeSync(1, 'ready '), 500);`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', script]);
  t.teardown(() => child.kill('SIGKILL'));
  let output = '';
  child.stdout.on('data', (chunk) => {
    output += chunk;
  });
  await until('the process is idle', 30_000, () => output !== '');
  child.stdin.write('x');
  await until('the queues have run', 5_000, () => output.includes('promise'));
  t.equal(output, 'ready tick promise');
});

t.test('a stopped poll reports the waiting data when it resumes', async (t) => {
  const { promise, resolve } = Promise.withResolvers<void>();
  let calls = 0;
  const { poll, write } = pollPipe(t, () => {
    calls++;
    resolve();
  });
  poll.stop();
  write();
  await delay(50);
  t.equal(calls, 0);
  poll.resume();
  await promise;
  t.equal(calls, 1);
});
