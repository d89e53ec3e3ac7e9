import t, { type Test } from 'tap';
import type { RaftPersist } from '../../../../src/control/raft/core/types.ts';
import { PersistQueue } from '../../../../src/control/raft/io/persist-queue.ts';
import { MemoryDisk, MemoryStorage } from '../../../support/memory-storage.ts';
import { until } from '../../../support/until.ts';
import { RAFT_WAIT } from './cluster.ts';

let lastId = 0;

function persist(index?: number): RaftPersist {
  return {
    persistId: ++lastId,
    entries:
      index === undefined ? [] : [{ index, term: 1, kind: 'command', data: Buffer.from('x') }],
    reset: undefined,
    hardState: undefined,
    messages: [],
  };
}

function writer(t: Test) {
  const disk = new MemoryDisk();
  const durable: number[] = [];
  const full: boolean[] = [];
  const failures: Error[] = [];
  const subject = new PersistQueue({
    storage: new MemoryStorage(disk),
    onDurable: ({ persistId }) => durable.push(persistId),
    onFull: (on) => full.push(on),
    onFailed: (error) => failures.push(error),
  });
  t.teardown(() => subject.stop());
  const write = (index?: number) => {
    const next = persist(index);
    subject.write(next);
    return next.persistId;
  };
  return { disk, durable, full, failures, subject, write };
}

t.test('messages without a write wait for earlier writes only', async (t) => {
  const { durable, write } = writer(t);
  const first = write();
  t.strictSame(durable, [first], 'immediately');
  const ids = [write(1), write(), write(2), write()];
  t.strictSame(durable, [first]);
  await until('all are durable', RAFT_WAIT, () => durable.length === 5);
  t.strictSame(durable, [first, ...ids]);
});

t.test('a full disk delays writes without loss or reordering', async (t) => {
  const { disk, durable, full, subject, write } = writer(t);
  const before = write(1);
  await until('durable', RAFT_WAIT, () => durable.length === 1);
  disk.full = true;
  const ids = [write(2), write(3)];
  await until('full', RAFT_WAIT, () => subject.full);
  ids.push(write(4), write(), write(), write(), write(5));
  const flushes = disk.flushes;
  await until('a write is retried', RAFT_WAIT, () => disk.flushes > flushes);
  t.strictSame(durable, [before]);
  disk.full = false;
  await until('the disk has space again', RAFT_WAIT, () => !subject.full);
  await until('all are durable', RAFT_WAIT, () => durable.at(-1) === ids.at(-1));
  t.strictSame(full, [true, false]);
  t.strictSame(
    disk.entries.map(({ index }) => index),
    [1, 2, 3, 4, 5],
  );
  t.strictSame(
    durable,
    [before, ...ids].filter((id) => durable.includes(id)),
    'in order',
  );
  t.ok(durable.length <= 6, 'only the latest messages without a write are kept');
});

t.test('a disk failure is final', async (t) => {
  const { disk, durable, failures, write } = writer(t);
  disk.failure = new Error('broken');
  write(1);
  write(2);
  await until('the failure is reported', RAFT_WAIT, () => failures.length > 0);
  disk.failure = undefined;
  write(3);
  await new Promise((resolve) => setImmediate(resolve));
  t.strictSame(durable, []);
  t.equal(failures.length, 1);
  t.strictSame(disk.entries, []);
});
