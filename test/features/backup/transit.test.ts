import { existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';
import { receiveBackup } from '../../../src/features/backup/transit/receive.ts';
import { withRelay } from '../../../src/features/backup/transit/relay.ts';
import { findBackup, Transit } from '../../../src/features/backup/transit/transit.ts';
import { TOOLS_CACHE } from '../../support/tools.ts';
import { MANIFEST, options, setUp } from './support/repository.ts';
import { startManager } from './support/transit.ts';

/** The lab of untrusted nodes uses the installed restic, which is older. */
const CURRENT = join(TOOLS_CACHE, 'restic/bin/restic');
const timeout = 900_000;

t.setTimeout(timeout);
t.test('a backup passes through a transit repository', { ...options(), timeout }, async (t) => {
  const { path, source, repository, open, save, stop, wrapRestic } = setUp(t);
  if (existsSync(CURRENT)) wrapRestic(`exec ${CURRENT} "$@"`);
  const { link, nodes } = await startManager(t);
  const dataDir = dirname(path);
  const parts = {
    host: { config: { dataDir }, engine: undefined },
    managerId: 'manager',
    node: { id: 'shop', description: { hostname: 'shop' } },
    access: { repository: path, password: 'password' },
  };
  const replica = { service: 'db', slot: 1, runtime: 'host', sources: [] } as const;
  const reports = {
    dump: { bytes: 9, copied: ['v'], replacedBytes: 9, serverBytes: 0, largest: [] },
    filled: [{ name: 'v' }],
  };
  let visible: string[] = [];
  const receive = (run: number, previousId?: string, verify: 'full' | 'sample' = 'sample') =>
    receiveBackup(
      parts,
      { swarm: 's', era: 0, run, verify, item: 'db.1', replica, claims: [] },
      previousId,
      (request) =>
        withRelay(nodes, request.access, async (access) => {
          link.uploadedBytes = 0;
          visible = (await open(access).list()).map(({ id }) => id);
          const content = { item: 'db.1', method: 'state', atMs: 4e12, bytes: 1 } as const;
          return open(access).save({ ...request, swarm: 'other', era: 9 }, content, source, {
            ...MANIFEST,
            ...reports,
          });
        }),
      stop.signal,
    );

  const foreign = await save('sample');
  link.keptBytesMax = 40_000;
  await t.rejects(
    receive(2, foreign.id),
    /incomplete or damaged/,
    "naming another node's data does not obtain it",
  );
  t.strictSame(visible, [], "another node's backup of the item is not offered");
  link.keptBytesMax = Infinity;

  const first = await receive(3, undefined, 'full');
  t.ok(link.uploadedBytes > 50_000);
  t.strictSame(first.readBack, { bytes: 50_000, skippedBytes: 0 });
  const backup = (await findBackup(repository, first.id))!;
  t.match(
    backup,
    { swarm: /^s$/, era: 0, run: 3, method: 'files' },
    "the node's tags are replaced",
  );
  t.ok(backup.atMs <= Date.now());
  t.match(await repository.readManifest(backup), { nodeId: 'shop', replica, ...reports });
  const target = join(dataDir, 'target');
  mkdirSync(target);
  await Transit.open(parts, stop.signal, async (transit) => {
    await transit.fetch(backup);
    const copy = (await findBackup(transit.local, backup.id))!;
    await transit.offer('read', (sent) =>
      withRelay(nodes, sent, (access) => open(access).extract(copy, target)),
    );
  });
  t.ok(readFileSync(join(target, 'file')).equals(readFileSync(join(source, 'file'))));

  symlinkSync('file', join(source, 'mount'));
  await t.rejects(receive(4, first.id), /not safe to restore/);
  t.strictSame(visible, [first.id]);
  t.ok(link.uploadedBytes < 20_000, 'unchanged data is not uploaded again');
  t.equal((await repository.listSnapshots()).length, 4, 'a rejected upload leaves nothing');
  t.strictSame(readdirSync(join(dataDir, 'backup-scratch')), []);
});
