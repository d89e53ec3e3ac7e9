import { Worker } from 'node:worker_threads';
import t from 'tap';
import { builtProgram } from '../../src/base/io/package-root.ts';
import { SharedJson } from '../../src/base/io/shared-json.ts';

const WRITER = `
  const [module, memory] = require('node:worker_threads').workerData;
  import(module).then(({ SharedJson }) => {
    const shared = new SharedJson(memory);
    for (let n = 0; n <= 20000; n++) shared.write(Array(1 + (n % 100)).fill(n));
  });`;

t.test('a reader sees only whole values while another thread writes', async (t) => {
  const memory = new SharedArrayBuffer(1024);
  const shared = new SharedJson<number[]>(memory);
  t.equal(shared.read(), undefined);
  const workerData = [builtProgram('src/base/io/shared-json.js'), memory];
  let isWriting = true;
  new Worker(WRITER, { eval: true, workerData }).on('exit', () => {
    isWriting = false;
  });
  const torn = [];
  while (isWriting) {
    const value = shared.read();
    if (value?.some((n) => n !== value[0] || value.length !== 1 + (n % 100))) torn.push(value);
    await new Promise(setImmediate);
  }
  t.strictSame([torn, shared.read()], [[], [20_000]]);
});
