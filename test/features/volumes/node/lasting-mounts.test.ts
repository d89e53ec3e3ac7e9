import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import {
  findIgnoredOptions,
  listStatedVolumes,
} from '../../../../src/features/volumes/core/changed-options.ts';
import { examineBinds } from '../../../../src/features/volumes/storage/bind-facts.ts';
import type { ServiceSpec } from '../../../../src/model/service-model.ts';
import { makeVolume, makeVolumeNode } from '../builders.ts';

t.test('only a directory on a persistent filesystem is lasting data', async (t) => {
  const root = t.testdir();
  for (const name of ['db', 'share']) mkdirSync(join(root, name));
  writeFileSync(join(root, 'file'), '');
  symlinkSync('db', join(root, 'link'));
  const own = ['db', 'link', 'share', 'file', 'missing', '{{.Node.ID}}'];
  const binds = [
    ...own.map((name) => ({ source: join(root, name), target: name })),
    ...['/dev/shm', '/dev/null', '/proc/sys'].map((source) => ({ source, target: source })),
  ];
  t.strictSame(await examineBinds(binds, [{ source: join(root, 'share'), type: 'nfs4' }]), {
    transient: ['file', 'missing', '/dev/shm', '/dev/null', '/proc/sys'],
    shared: ['share'],
  });
});

t.test('options that a node would ignore are refused', async (t) => {
  const specOf = (o?: string) => {
    const volume = o
      ? { driver: { name: 'local', options: { type: 'nfs', device: ':/db', o } } }
      : {};
    const mounts = [{ type: 'volume', source: 'data', target: '/d', volume }];
    return { task: { container: { image: 'pg', mounts } } } as unknown as ServiceSpec;
  };
  const remote = makeVolume('data', { runtime: 'engine', isForeign: true, device: 'nfs old :/db' });
  const local = makeVolume('data', { runtime: 'engine' });
  const refuses = (
    wanted: ServiceSpec,
    stored: ServiceSpec | undefined,
    volumes: (typeof local)[],
  ) => findIgnoredOptions(listStatedVolumes(wanted, stored), [makeVolumeNode('a', volumes)]);
  const [old, moved] = [specOf('addr=old'), specOf('addr=new,password=secret')];
  t.match(
    refuses(moved, old, [remote]),
    /^volume data exists on \S+ with another driver or other options/,
  );
  t.notMatch(refuses(moved, old, [remote]), /secret/);
  t.ok(refuses(moved, undefined, [remote]), 'after the stack was removed');
  t.ok(refuses(old, undefined, [local]), 'a local volume cannot become a share');
  t.ok(refuses(specOf(), old, [remote]), 'nor the reverse');
  t.notOk(refuses(moved, old, []), 'the volume was removed');
  t.notOk(refuses(old, old, [remote]));
  t.notOk(refuses(old, undefined, [remote]));
});
