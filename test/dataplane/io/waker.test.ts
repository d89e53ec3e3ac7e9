import { once } from 'node:events';
import { closeSync, fstatSync } from 'node:fs';
import { Worker } from 'node:worker_threads';
import t from 'tap';
import { createMemoryFile, duplicate } from '../../../src/dataplane/io/descriptors.ts';
import { createWaker } from '../../../src/dataplane/io/waker.ts';

t.test('a late signal never reaches a file that has reused the descriptor', async (t) => {
  // Unlike an eventfd, a file shows each write in its size.
  const signals = createMemoryFile('signals');
  const wakeFd = duplicate(signals);
  const worker = new Worker('', { eval: true, execArgv: [] });
  const wake = createWaker(worker, wakeFd);
  closeSync(wakeFd);
  const other = createMemoryFile('other');
  const sizes = () => [signals, other].map((fd) => fstatSync(fd).size);
  wake();
  t.strictSame(sizes(), [8, 0]);
  await once(worker, 'exit');
  wake();
  t.strictSame(sizes(), [8, 0]);
});
