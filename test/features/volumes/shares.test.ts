import { realpathSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { listWarnings } from '../../../src/features/volumes/core/warnings.ts';
import { listShares, Shares } from '../../../src/features/volumes/storage/shares.ts';
import { PROTOCOL_VERSION } from '../../../src/model/protocol-version.ts';
import type { Mount, ServiceSpec, TaskObject } from '../../../src/model/service-model.ts';
import {
  listRequiredShares,
  listSharedMounts,
  mayHaveShare,
  type Share,
} from '../../../src/model/shared-storage.ts';
import type { NodeId } from '../../../src/model/swarm-model.ts';
import { nodeOf, taskOf } from '../../control/orchestrate/objects.ts';
import { serviceSpec } from '../../control/store/core/commands.ts';

const NFS: Share = { source: '/mnt/nfs', type: 'nfs4' };
const bind = (source: string, more = {}): Mount => ({
  type: 'bind',
  source,
  target: '/d',
  ...more,
});
const volume = (driver = {}): Mount => ({
  type: 'volume',
  source: 'data',
  target: '/d',
  volume: { driver },
});
const bound = (device: string) => ({ type: 'none', o: 'bind', device });
const specOf = (mount: Mount, more: Partial<ServiceSpec> = {}, constraints: string[] = []) =>
  serviceSpec('db', {
    task: { container: { image: 'db', mounts: [mount] }, placement: { constraints } },
    ...more,
  });

const OUTDATED = { featureLevel: PROTOCOL_VERSION - 2 };

function nodeWith(id: string, shares?: readonly Share[]) {
  const node = nodeOf(id);
  return { ...node, description: { ...node.description, ...(shares ? { shares } : OUTDATED) } };
}

const NODES = [nodeWith('a', [NFS]), nodeWith('b', [NFS]), nodeWith('c', [])];
const factsOf = (nodes = NODES, tasks: TaskObject[] = []) => ({
  nodes: () => nodes,
  pins: undefined,
  tasks,
});

t.test('a node reports network filesystems, and the volumes that are shared', async (t) => {
  const mounts = Object.entries({
    '/': 'nfs',
    '/home': 'ext4',
    '/mnt/nfs': 'nfs4',
    '/mnt/gluster': 'fuse.glusterfs',
    '/mnt/local': 'fuse.mergerfs',
    '/mnt/later': 'autofs',
    '/proc/sys/fs/binfmt_misc': 'autofs',
    '/var/lib/docker/volumes/nas/_data': 'cifs',
  }).map(([target, type]) => ({ target, type }));
  const covered = ['ceph', 'tmpfs'].map((type) => ({ target: '/covered', type }));
  const local = { driver: 'local', options: {}, isGlobal: false };
  const volumes = [
    { ...local, name: 'plain' },
    { ...local, name: 'nas', options: { type: 'cifs' } },
    { ...local, name: 'on-share', options: bound('/mnt/gluster/db') },
    { ...local, name: 'on-disk', options: bound('/home/db') },
    { ...local, name: 'lvm', driver: 'lvm' },
    { ...local, name: 'rbd', driver: 'rbd', isGlobal: true },
  ];
  t.same(
    listShares([...mounts, ...covered], volumes).map(({ source, type }) => `${source} ${type}`),
    [
      ...['/mnt/nfs nfs4', '/mnt/gluster fuse.glusterfs', '/mnt/later autofs'],
      ...['nas cifs', 'on-share fuse.glusterfs', 'rbd rbd'],
    ],
  );
});

t.test('a node remembers the shares that its tasks have used', async (t) => {
  const dataDir = t.testdir();
  let present: Share[] = [NFS, { source: '/mnt/other', type: 'cifs' }];
  const refresh = async (shares = new Shares(dataDir, async () => present), places?: string[]) => {
    await shares.refresh(0, places);
    return shares.value;
  };
  const first = new Shares(dataDir, async () => present);
  t.same(await refresh(first), present);
  present = [];
  const missing = [{ ...NFS, isMissing: true }];
  t.same(await refresh(first, ['/mnt/nfs/db', '/srv']), missing, 'lost just before the start');
  t.same(await refresh(), missing, 'after a reboot');
  present = [{ ...NFS, type: 'autofs' }];
  t.same(await refresh(), [NFS], 'an idle automount is not missing');
  for (const text of ['{', '', '{"schema":1}']) {
    writeFileSync(join(dataDir, 'shares.json'), text);
    await t.rejects(refresh(), /shares.json is corrupt: check that all shares are mounted/);
  }
});

t.test('a symbolic link into a share counts as its mount point', async (t) => {
  const root = realpathSync(t.testdir({ a: {}, b: {}, mnt: { nfs: {}, disk: {} }, srv: {} }));
  const links = {
    absolute: `${root}/mnt/nfs/db`,
    relative: '../mnt/nfs',
    chain: 'relative/db',
    parent: '../mnt',
    local: '../mnt/disk',
    loop: 'loop',
    dangling: '../gone',
  };
  const at = (name: string) => `${root}/srv/${name}`;
  for (const [name, target] of Object.entries(links)) symlinkSync(target, at(name));
  let present: Share[] = [{ source: `${root}/mnt/nfs`, type: 'nfs4' }];
  const refresh = async (node: string, places: string[] = [], sought: string[] = []) => {
    const shares = new Shares(join(root, node), async () => present);
    await shares.refresh(0, places.map(at), sought.map(at));
    return shares.value
      ?.filter(({ needsLookup }) => needsLookup)
      .map(({ source, type, isMissing }) => `${source.replace(at(''), '')} ${isMissing ?? type}`);
  };
  const places = [...Object.keys(links).map((name) => `${name}/data`), 'parent/nfs/data'];
  const found = ['absolute nfs4', 'chain nfs4', 'parent/nfs nfs4', 'relative nfs4'];
  t.same(await refresh('a', places), found);
  t.same(await refresh('a'), found, 'after a restart');
  t.same(await refresh('b', [], ['chain', 'local']), ['chain nfs4'], 'another node looks for it');
  present = [];
  t.same(
    await refresh('a'),
    found.map((one) => one.replace('nfs4', 'true')),
  );
  t.same(await refresh('b', [], ['chain']), []);
});

t.test('which mounts are shared', async (t) => {
  const cases: [Mount, boolean][] = [
    [bind('/mnt/nfs'), true],
    [bind('/mnt//nfs/db.{{.Task.Slot}}/'), true],
    [bind('/mnt/nfs2'), false],
    [bind('/mnt'), false],
    [bind('/mnt/nfs/db', { readOnly: true }), false],
    [bind('/mnt/nfs/db.sock'), false],
    [volume(), false],
    [volume({ name: 'rclone' }), true],
    [volume({ options: { type: 'nfs', device: ':/db' } }), true],
    [volume({ options: bound('/mnt/nfs/db') }), true],
    [volume({ options: bound('/srv/db') }), false],
  ];
  for (const [mount, isShared] of cases)
    t.equal(
      listSharedMounts(specOf(mount), 1, factsOf()).length,
      Number(isShared),
      JSON.stringify(mount),
    );
  const external = [nodeWith('a', [{ source: 'data', type: 'nfs' }])];
  t.equal(listSharedMounts(specOf(volume()), 1, factsOf(external)).length, 1, 'created by hand');
  const automount = [nodeWith('a', [{ ...NFS, type: 'autofs' }])];
  t.same(listSharedMounts(specOf(bind('/mnt/nfs')), 1, factsOf(automount)), []);
});

t.test('a replica needs its share, unless its data is local or the user has decided', async (t) => {
  const mount = bind('/mnt/nfs/db');
  const spec = specOf(mount);
  const ranOn = (id: string) => [
    taskOf('t', { nodeId: id as NodeId, runningAtMs: 1, spec: spec.task }),
  ];
  const lost = [nodeWith('a', [{ ...NFS, isMissing: true }]), nodeWith('c', [])];
  for (const facts of [factsOf(), factsOf(NODES, ranOn('a')), factsOf(lost, ranOn('a'))])
    t.same(listRequiredShares(spec, 1, facts), ['/mnt/nfs/db']);
  t.same(listRequiredShares(spec, 1, factsOf(NODES, ranOn('c'))), [], 'it has local data on c');
  t.same(
    listRequiredShares(specOf(mount, {}, ['node.hostname==c']), 1, factsOf(NODES, ranOn('a'))),
    ['/mnt/nfs/db'],
    'a new constraint does not make its data local',
  );
  for (const other of [
    specOf(mount, {}, ['node.hostname==c']),
    specOf(mount, { labels: { 'shoal.volumes': 'pinned' } }),
    specOf(mount, { labels: { 'shoal.volumes': 'free' } }),
    specOf(mount, { mode: { kind: 'global' } }),
  ])
    t.same(listRequiredShares(other, 1, factsOf()), []);
  t.same(
    [...NODES, ...lost, nodeWith('old')].map((node) => mayHaveShare(node, '/mnt/nfs/db')),
    [true, true, false, false, false, true],
  );
});

t.test('a deployment warns only of two writers, and of a share that it cannot reach', async (t) => {
  const warn = (spec: ServiceSpec, allowed = 'abc') =>
    listWarnings(spec, {
      ...{ services: () => [], pins: () => [], pinsOf: () => undefined, tasksOfService: () => [] },
      nodes: () => NODES,
      isAllowed: (id: string) => allowed.includes(id),
    } as never).join('\n');
  const mount = bind('/mnt/nfs/db');
  const replicated = { mode: { kind: 'replicated', replicas: 3 } } as const;
  for (const spec of [
    specOf(mount),
    specOf(volume({ name: 'rclone' })),
    specOf(volume({ options: bound('/mnt/nfs/db') })),
    specOf(bind('/mnt/nfs/{{.Task.Slot}}'), replicated),
    specOf(volume({ options: bound('/srv/db') })),
    specOf(mount, { labels: { 'shoal.volumes': 'pinned' } }),
    specOf(mount, replicated),
    specOf(bind('/srv/db')),
    specOf(bind('/mnt/nfs/db', { readOnly: true })),
  ])
    t.equal(warn(spec), '');
  const overlapping = (one: Mount, more = {}) =>
    warn(specOf(one, { update: { order: 'start-first' }, ...more } as never));
  t.match(
    overlapping(mount),
    /^service db: two tasks write to \/d in each update, because of the order start-first/,
  );
  t.match(overlapping(mount, { rollback: { order: 'start-first' } }), /each update and rollback,/);
  t.equal(overlapping(mount, { update: { order: 'stop-first' } }), '');
  t.equal(overlapping(mount, replicated), '', 'its replicas already write together');
  t.equal(overlapping(mount, { labels: { 'shoal.cluster': 'c' } }), '', 'a member stops first');
  t.match(overlapping(bind('/srv/db')), /two tasks write to/, 'local data');
  t.equal(warn(specOf(mount, {}, ['node.hostname==a']), 'a'), '', 'no other node');
  const [elsewhere, pinned] = [['node.hostname==c'], { labels: { 'shoal.volumes': 'pinned' } }];
  t.match(warn(specOf(mount, {}, elsewhere)), /db is shared storage on other nodes, but on none/);
  t.equal(warn(specOf(mount, pinned, elsewhere)), '');
  t.equal(warn(specOf(bind('/srv/db'), {}, elsewhere)), '');
});
