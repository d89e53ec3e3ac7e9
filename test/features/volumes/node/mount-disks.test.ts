import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { DataGuard } from '../../../../src/features/volumes/storage/data-guard.ts';
import { MountDisks } from '../../../../src/features/volumes/storage/mount-disks.ts';
import type { DataUse } from '../../../../src/model/data-identity.ts';
import type { DataCheck } from '../../../../src/runtime/index.ts';
import { makeTempDir } from '../../../support/cleanup/index.ts';

/** `link` and the volume `bound` lead to a directory on a mounted disk. */
function begin() {
  const dir = makeTempDir('shd-');
  const [disk, link] = [join(dir, 'disk'), join(dir, 'link')];
  mkdirSync(join(disk, 'db'), { recursive: true });
  symlinkSync(join(disk, 'db'), link);
  const mounted = new Set([disk]);
  const disks = new MountDisks(dir, async () => mounted);
  const guard = new DataGuard({
    volumes: { listStored: async () => [{ name: 'bound', boundTo: link }] } as never,
    disks,
    node: { id: 'a', hostname: 'a' } as never,
    log: { warn: () => {} } as never,
  });
  const check = async (phase: DataCheck['phase'], source: string, more: Partial<DataUse> = {}) => {
    const use = { slot: 1, isPinned: true, writes: [source], volumes: [], ...more } as DataUse;
    return (await guard.check({ phase, use, others: [] })).data.wait;
  };
  return { dir, disk, link, mounted, disks, check };
}

t.test('a replica waits for its disk until it is mounted, or the user gives it up', async (t) => {
  for (const phase of ['start', 'adopt'] as const)
    for (const isBind of [true, false]) {
      const { disk, link, mounted, disks, check } = begin();
      const source = isBind ? link : 'bound';
      const wait = { reason: 'unmounted', volume: source, other: disk };
      t.equal(await check(phase, source), undefined);
      mounted.clear();
      t.equal(await check('adopt', source), undefined, 'a running task is never blocked');
      t.strictSame([await check('prepare', source), await check('start', source)], [wait, wait]);
      t.equal(await check('start', source, { isPinned: false }), undefined);
      t.equal(await check('start', '/other'), undefined);
      mounted.add(disk);
      t.equal(await check('start', source), undefined);
      mounted.clear();
      await disks.forget([source]);
      t.equal(await check('start', source), undefined);
      t.strictSame(await disks.listLost(), []);
    }
});

t.test('data may move onto a disk, which is then required', async (t) => {
  const { disk, link, mounted, check } = begin();
  mounted.clear();
  await check('start', link);
  mounted.add(disk);
  t.equal(await check('start', link), undefined);
  mounted.clear();
  t.match(await check('start', link), { other: disk });
});

t.test('corrupt records do not count as missing ones', async (t) => {
  const { dir, link, check } = begin();
  writeFileSync(join(dir, 'mount-disks.json'), '{');
  t.match(await check('start', link), { reason: 'unknown', other: /is corrupt: .* delete it/ });
});
