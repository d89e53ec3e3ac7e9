import { randomBytes } from 'node:crypto';
import { existsSync, readdirSync, statfsSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { planReserve } from '../../../src/features/backup/core/full-repository.ts';
import {
  classifyResticError,
  isFutileRetry,
} from '../../../src/features/backup/core/restic-script.ts';
import { Maintenance } from '../../../src/features/backup/leader/maintenance.ts';
import { ResticError } from '../../../src/features/backup/restic/process.ts';
import type { Repository } from '../../../src/features/backup/restic/repository.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { TOOLS_CACHE } from '../../support/tools.ts';
import { options, RESTIC, setUp } from './support/repository.ts';

const MIB = 1 << 20;
const CURRENT = join(TOOLS_CACHE, 'restic/bin/restic');
const SFTP_SERVER = '/usr/lib/openssh/sftp-server';

const maintain = (repository: Repository, last: number, needsCheck = true) =>
  new Maintenance(repository, { swarm: 's', era: 0, run: 9 }, () => ({ last }), needsCheck);

for (const [kind, restic] of [
  ['directory', RESTIC],
  ['sftp', CURRENT],
] as const)
  t.test(
    `a shorter retention frees a ${kind} repository without any free space`,
    { ...options(), skip: skipUnless('root', 'restic', restic, 'sftp', SFTP_SERVER) },
    async (t) => {
      const { save, open, path, source, wrapRestic } = setUp(t, '8m');
      for (const run of [1, 2, 3]) {
        writeFileSync(join(source, 'file'), randomBytes(MIB));
        await save('sample', run);
      }
      wrapRestic(`exec ${restic} "$@"`);
      wrapRestic(`exec ${SFTP_SERVER}`, 'ssh');
      wrapRestic(`exec /usr/bin/sftp -S ssh "$@"`, 'sftp');
      const ssh = { privateKey: '', hostKeys: [] };
      const repository = open(
        kind === 'sftp' ? { repository: `sftp:me@nas.test:${path}`, ssh } : {},
      );
      const reserve = join(path, 'shoal-reserve');
      await repository.reserve.fill();
      const { ino } = statSync(reserve);
      await repository.reserve.fill();
      t.equal(statSync(reserve).ino, ino, 'a sufficient reserve is not written again');
      t.throws(() => writeFileSync(join(path, 'other'), Buffer.alloc(8 * MIB)), /ENOSPC/);

      await t.rejects(repository.check(), /^the repository is full: .*--keep/);
      await t.resolves(repository.probe(), 'new settings are accepted');
      await maintain(repository, 1).perform(true);
      const { bavail, bsize } = statfsSync(path);
      t.ok(bavail * bsize > 1.9 * MIB);
      t.ok(statSync(reserve).size >= MIB, 'the reserve is back');
      const backups = await repository.list();
      t.strictSame(
        backups.map(({ run }) => run),
        [3],
      );
      const target = makeTempDir('shoal-backup-');
      for (const backup of backups) await repository.extract(backup, target);
      t.equal(statSync(join(target, 'file')).size, MIB);
    },
  );

t.test(
  'a backup that does not fit says so, and leaves no partial reserve',
  options(),
  async (t) => {
    const { repository, save, path, source } = setUp(t, '256k');
    writeFileSync(join(source, 'file'), randomBytes(MIB));
    await t.rejects(save(), /^the repository is full/);
    await repository.reserve.fill();
    t.notOk(readdirSync(path).some((name) => name.startsWith('shoal')));
    t.ok(existsSync(join(path, 'config')));
  },
);

/** Records the commands, and fails those for which `fails` returns a kind. */
function fake(fails: (call: string, count: number) => 'full' | 'other' | false) {
  const calls: string[] = [];
  const command = (name: string) => async (limit?: unknown) => {
    const call = typeof limit === 'string' ? `${name} ${limit}` : name;
    const kind = fails(call, calls.filter((one) => one === call).length);
    calls.push(call);
    if (kind) throw new ResticError(call, kind);
  };
  const repository = {
    ...Object.fromEntries(['check', 'forget', 'prune'].map((name) => [name, command(name)])),
    listSnapshots: async () => [],
    reserve: { fill: command('fill'), release: command('release') },
  } as unknown as Repository;
  return { maintenance: maintain(repository, 1), calls: () => calls.join(', ') };
}

t.test('a run checks once, and needs no reserve', async (t) => {
  const { maintenance, calls } = fake((call) => call === 'fill' && 'other');
  await maintenance.perform(true);
  await maintenance.perform(false);
  t.equal(calls(), 'check, forget, prune, fill, forget, fill');
});

t.test('a failed check deletes nothing', async (t) => {
  const { maintenance, calls } = fake((call) => call === 'check' && 'other');
  await t.rejects(maintenance.perform(true), /^check$/);
  t.equal(calls(), 'check, fill');
});

t.test('a prune that does not fit proceeds in growing steps', async (t) => {
  const { maintenance, calls } = fake((call, count) => call === 'prune' && count === 0 && 'full');
  await maintenance.perform(true);
  t.equal(
    calls(),
    'check, forget, prune, release, prune 0, prune 32M, prune 256M, prune 2G, prune 16G, prune, fill',
  );
});

t.test('a step that does not fit is cleaned up, and reported', async (t) => {
  const { maintenance, calls } = fake((call) => ['prune', 'prune 32M'].includes(call) && 'full');
  await t.rejects(maintenance.perform(true), /^prune 32M$/);
  t.equal(calls(), 'check, forget, prune, release, prune 0, prune 32M, prune 0, fill');
});

t.test('the reserve fits the index, up to a limit', async (t) => {
  t.strictSame(planReserve(0, 0), [MIB, MIB / 2]);
  t.strictSame(planReserve(MIB / 2, MIB), []);
  t.strictSame(planReserve(MIB / 2 + 1, MIB), [2 * MIB + 2, MIB + 1]);
  t.strictSame(planReserve(1024 * MIB, 0), [256 * MIB, 128 * MIB]);
});

t.test("a full repository is told from the node's own full disk", async (t) => {
  const retry = 'Save(<data/1a>) returned error, retrying after 1s:';
  for (const [line, kind, isFutile] of [
    [`${retry} write /r/data/1a: disk quota exceeded`, 'full', true],
    [`${retry} Storage backend has reached its minimum free drive threshold.`, 'full', true],
    [`${retry} Cannot upload files, storage cap exceeded.`, 'full', true],
    [`${retry} Error response code QuotaExceeded.`, 'full', true],
    [`${retry} sftp: "Failure" (SSH_FX_FAILURE)`, 'full', false],
    [`Fatal: write /r/data/${'a'.repeat(64)}-tmp-1: no space left on device`, 'full', false],
    ['unable to create lock in backend: no space left on device', 'full', false],
    ['Fatal: sftp: no space left on device', 'full', false],
    [`${retry} connection refused`, 'other', false],
    ['Load(<data/1a>): sftp: "Failure" (SSH_FX_FAILURE)', 'other', false],
    [
      `${retry} EOF\nwrite /scratch/restic-temp-pack-1: no space left on device`,
      'other',
      undefined,
    ],
  ] as const) {
    t.equal(classifyResticError(line), kind, line);
    if (isFutile !== undefined) t.equal(isFutileRetry(line), isFutile, line);
  }
});
