import { closeSync } from 'node:fs';
import type { Worker } from 'node:worker_threads';
import { duplicate } from './descriptors.ts';
import { signalEventfd } from './sys.ts';

/**
 * Returns a function that wakes a packet thread, and does nothing after the thread has exited.
 *
 * It uses its own copy of the eventfd. A busy thread can read a stop message and close its descriptor before the sender
 * has signalled it, and the write would then fail or go to another file.
 *
 * @param wakeFd Undefined if messages alone wake the thread.
 */
export function createWaker(worker: Worker, wakeFd: number | undefined): () => void {
  if (wakeFd === undefined) return () => {};
  const fd = duplicate(wakeFd);
  let isOpen = true;
  worker.once('exit', () => {
    isOpen = false;
    closeSync(fd);
  });
  return () => {
    if (isOpen) signalEventfd(fd);
  };
}
