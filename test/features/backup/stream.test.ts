import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { listGood } from '../../../src/features/backup/core/catalog.ts';
import { selectExpired } from '../../../src/features/backup/core/retention.ts';
import type { Producer } from '../../../src/features/backup/restic/pipe.ts';
import { MANIFEST, options, RESTIC, setUp } from './support/repository.ts';

/** Exceeds a pipe's buffer, so the write ends only after restic has started to read. */
const ROWS = randomBytes(1 << 20);

function createBed(t: Test) {
  const bed = setUp(t);
  const stream = (produce: Producer) =>
    bed.repository.saveLive(
      { swarm: 's', era: 0, run: 1, verify: 'full' },
      { item: 'db.1', method: 'dump', atMs: 1, bytes: 0 },
      { name: 'dump', produce },
      async ({ fileBytes }) => ({ bytes: fileBytes, manifest: MANIFEST }),
    );
  return { ...bed, stream };
}

t.test('a stream restores as a file, and the backup has its size', options(), async (t) => {
  const { stream, repository, source } = createBed(t);
  await stream(async (write) => {
    await write(ROWS);
    await write(Buffer.from('end'));
  });
  const [backup] = await repository.list();
  if (backup === undefined) throw new Error('the backup is not listed');
  t.equal(backup.bytes, ROWS.length + 3);
  await repository.extract(backup, source);
  t.strictSame(readdirSync(source), ['dump', 'file']);
  t.ok(readFileSync(join(source, 'dump')).equals(Buffer.concat([ROWS, Buffer.from('end')])));
});

t.test(
  'a stream that fails or is cancelled is no backup, and leaves no lock',
  options(),
  async (t) => {
    const { stream, repository, stop, locks } = createBed(t);
    const failing: Producer = async (write) => {
      await write(ROWS);
      throw new Error('connection lost');
    };
    await t.rejects(stream(failing), { message: 'connection lost' });
    const cancelled: Producer = async (write, signal) => {
      await write(ROWS);
      stop.abort(new Error('cancelled'));
      signal.throwIfAborted();
    };
    const before = await repository.list();
    await t.rejects(stream(cancelled), { message: 'cancelled' });
    t.strictSame([before, locks()], [[], []]);
  },
);

t.test('a stream that fails immediately lets restic take its lock first', options(), async (t) => {
  const { stream, repository, wrapRestic, locks, source } = createBed(t);
  // The job is interruptible from its start, as restic is while it writes the lock.
  const slow = `exec env --default-signal=INT sh -c 'sleep 1.5; : >${source}/started; exec ${RESTIC} "$@"' - "$@"`;
  wrapRestic(`case "$*" in *--stdin*) ${slow};; esac; exec ${RESTIC} "$@"`);
  await t.rejects(
    stream(() => Promise.reject(new Error('no rows'))),
    { message: 'no rows' },
  );
  t.strictSame(readdirSync(source), ['file', 'started']);
  t.strictSame([await repository.list(), locks()], [[], []]);
});

t.test('restic ends the producer when it exits, and gives the cause', options(), async (t) => {
  const { stream, repository, wrapRestic } = createBed(t);
  const wrap = (script: string) =>
    wrapRestic(`case "$*" in *--stdin*) ${script};; esac; exec ${RESTIC} "$@"`);
  const endless: Producer = async (write) => {
    for (;;) await write(ROWS);
  };
  const silent: Producer = async (_, signal) => {
    if (!signal.aborted) await once(signal, 'abort');
    signal.throwIfAborted();
  };
  wrap(`echo 'Fatal: broken' >&2; exit 1`);
  for (const produce of [endless, silent])
    await t.rejects(stream(produce), /restic backup failed: Fatal: broken/);
  wrap(`head -c 10 | ${RESTIC} "$@"; exit`);
  await t.rejects(stream(endless), /did not read all of its input/);
  t.strictSame(await repository.list(), []);
});

t.test(
  'the files beside a stream are verified, restored and kept with it',
  options(),
  async (t) => {
    const { repository, source, stop } = setUp(t);
    const context = { swarm: 's', era: 0, run: 1, verify: 'sample', rehearses: true } as const;
    const { readBack } = await repository.saveLive(
      context,
      { item: 'db.1', method: 'dump', atMs: 1, bytes: 0 },
      { name: 'dump', produce: (write) => write(ROWS) },
      async (_, addFiles) => {
        await addFiles({ root: source }, stop.signal);
        return { bytes: 1, manifest: MANIFEST };
      },
    );
    t.strictSame(readBack, { bytes: ROWS.length + 50_000, skippedBytes: 0 });
    const snapshots = await repository.listSnapshots();
    const restored = join(source, '../restored');
    mkdirSync(restored);
    for (const backup of listGood(snapshots)) await repository.extract(backup, restored);
    t.strictSame(readdirSync(restored), ['dump', 'file']);
    const later = { ...context, run: 2 };
    t.strictSame(selectExpired(snapshots, later, {}), []);
    for (const lost of ['data', 'files', 'manifest']) {
      const rest = snapshots.filter(({ part }) => part !== lost);
      t.strictSame([listGood(rest), selectExpired(rest, later, {}).length], [[], 2], lost);
    }
  },
);
