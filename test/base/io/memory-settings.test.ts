import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { cachedDataVersionTag, getHeapCodeStatistics } from 'node:v8';
import t from 'tap';
import {
  finishThreadStart,
  getCollector,
  setV8Flags,
} from '../../../src/base/io/memory-settings.ts';
import { packageRoot } from '../../../src/base/io/package-root.ts';

const FUNCTIONS = 5000;

const readBytecodeBytes = () => getHeapCodeStatistics().bytecode_and_metadata_size;

t.test('on a small host, a thread drops the bytecode of its start', async (t) => {
  t.capture(process, 'constrainedMemory', () => 256 * 2 ** 20);
  const timers = t.capture(globalThis, 'setTimeout', () => ({ unref() {} }));
  finishThreadStart();
  const compact = timers()[0]?.args[0] as () => void;
  timers.restore();

  setV8Flags('tuned');
  const collect = getCollector();
  const tag = cachedDataVersionTag();
  const sources = Array.from({ length: FUNCTIONS }, (_, i) => `(x) => [x, ${i}].map(String)[1]`);
  const functions = new Function(`return [${sources}]`)() as ((x: number) => string)[];
  const callAll = () => functions.every((one, i) => one(0) === String(i));
  t.ok(callAll());
  collect();
  const beforeBytes = readBytecodeBytes();

  compact();
  const freedBytes = beforeBytes - readBytecodeBytes();
  t.ok(freedBytes > FUNCTIONS * 50, `${freedBytes} bytes`);
  t.ok(callAll(), 'the functions are compiled again');
  t.equal(cachedDataVersionTag(), tag, 'a code cache that is written now fits the next start');
});

t.test('the flags can be switched while idle threads shrink their heaps', async (t) => {
  const THREADS = 8;
  const settings = pathToFileURL(join(packageRoot(), 'dist/src/base/io/memory-settings.js'));
  const thread = `
    globalThis.kept = Array.from({ length: 2e5 }, (_, i) => [i]);
    setTimeout(() => {}, 3000);`;
  const program = `import('${settings}').then(({ setV8Flags }) => {
    const { Worker } = require('node:worker_threads');
    let turns = 0;
    setInterval(() => setV8Flags(++turns % 2 ? 'default' : 'tuned'), 3).unref();
    for (let i = 0; i < ${THREADS}; i++) new Worker(${JSON.stringify(thread)}, { eval: true });
  })`;
  // With these flags, the memory reducer starts at once instead of after 8 idle seconds.
  const flags = ['--trace-gc', '--optimize-for-size', '--gc-memory-reducer-start-delay-ms=100'];
  const { status, stdout, stderr } = spawnSync(process.execPath, [...flags, '-e', program], {
    encoding: 'utf8',
  });
  t.strictSame([status, stderr], [0, '']);
  t.match(stdout, /Mark-Compact \(reduce\)/);
});
