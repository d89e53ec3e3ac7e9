import { cachedDataVersionTag, getHeapCodeStatistics } from 'node:v8';
import t from 'tap';
import {
  finishThreadStart,
  getCollector,
  setV8Flags,
} from '../../../src/base/io/memory-settings.js';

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
