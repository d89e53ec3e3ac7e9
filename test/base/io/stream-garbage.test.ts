import { Readable, Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { GCProfiler, getHeapStatistics } from 'node:v8';
import t from 'tap';
import { setV8Flags } from '../../../src/base/io/memory-settings.ts';
import {
  GARBAGE_BYTES_MAX,
  noteStreamed,
  watchStreamed,
} from '../../../src/base/io/stream-garbage.ts';

const CHUNK_BYTES = 1 << 16;
const CHUNKS = 1024;

const readExternalBytes = () => getHeapStatistics().external_memory;

setV8Flags('tuned');

t.test('the dead chunks of a stream do not pile up', async (t) => {
  const startBytes = readExternalBytes();
  let [peakBytes, receivedBytes] = [0, 0];
  function* produce() {
    for (let count = 0; count < CHUNKS; count++) yield Buffer.allocUnsafeSlow(CHUNK_BYTES);
  }
  const sink = new Writable({
    write(chunk: Buffer, _, done) {
      receivedBytes += chunk.length;
      peakBytes = Math.max(peakBytes, readExternalBytes());
      setImmediate(done);
    },
  });
  await pipeline(watchStreamed(Readable.from(produce(), { objectMode: false })), sink);
  t.equal(receivedBytes, CHUNKS * CHUNK_BYTES);
  t.ok(peakBytes - startBytes < 3 * GARBAGE_BYTES_MAX, `${peakBytes - startBytes} bytes`);
});

t.test('live buffers do not cause a collection for each chunk', async (t) => {
  const live = Buffer.alloc(4 * GARBAGE_BYTES_MAX);
  const profiler = new GCProfiler();
  profiler.start();
  for (let count = 0; count < CHUNKS; count++) noteStreamed(CHUNK_BYTES);
  const collections = profiler.stop().statistics.length;
  t.ok(collections < 10, `${collections} collections beside ${live.length} bytes`);
});

t.test('the collector does not become a global of later contexts', async (t) => {
  const { runInNewContext } = await import('node:vm');
  t.equal(runInNewContext('typeof gc'), 'undefined');
});
