import { mkdirSync, rmdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { Engine } from '../../../src/agent/host/engine.ts';
import { attempt } from '../../../src/base/attempt.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { InPlaceRead } from '../../../src/features/backup/node/in-place.ts';
import { Repository } from '../../../src/features/backup/restic/repository.ts';
import { receiveBackup } from '../../../src/features/backup/transit/receive.ts';
import { withRelay } from '../../../src/features/backup/transit/relay.ts';
import { findBackup } from '../../../src/features/backup/transit/transit.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { TestEngine } from '../../support/engine.ts';
import { importImage } from '../../support/image.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { createCheapRepository } from '../../support/restic.ts';
import { run } from '../../support/run.ts';
import { useRunDir } from '../../support/run-directory.ts';
import { TOOLS_CACHE } from '../../support/tools.ts';
import { until } from '../../support/until.ts';
import { createFileKinds, describeTree, FILE_TOOLS } from './support/file-kinds.ts';
import { MANIFEST } from './support/repository.ts';
import { checkSymlinkSwap, createSwapSource } from './support/symlink-swap.ts';
import { startManager } from './support/transit.ts';

const RESTIC = join(TOOLS_CACHE, 'restic/bin/restic');
const IMAGE = 'localhost/shoal-test/restic:1';
const options = {
  skip: skipUnless('engine', 'podman', 'restic', ...FILE_TOOLS, RESTIC),
  timeout: 600_000,
};

t.setTimeout(1_200_000);
for (const kind of ['docker', 'podman'] as const)
  t.test(`the current restic saves and restores in a ${kind} container`, options, async (t) => {
    const dataDir = makeTempDir('shoal-backup-');
    useRunDir(t, dataDir);
    const swapSource = createSwapSource(t);
    const daemon = new TestEngine({ kind });
    t.teardown(() => daemon.remove());
    await daemon.start();
    importImage([daemon.socket], IMAGE, { programs: [RESTIC] });
    const engine = await Engine.watch(
      { engineSocket: daemon.socket, socket: join(dataDir, 'api') },
      silentLogger,
    );
    t.teardown(() => engine?.close());
    const [path, source, target] = [
      join(dataDir, 'repository'),
      join(dataDir, 'source'),
      join(dataDir, 'target'),
    ];
    createCheapRepository(path, 'password');
    const open = (image: string) =>
      new Repository(
        { config: { dataDir }, engine },
        { repository: path, password: 'password', image },
        new AbortController().signal,
      );
    await t.rejects(
      open('127.0.0.1:1/restic:1').probe(),
      /cannot pull .*refused|cannot pull .*unreachable/,
    );

    for (const directory of [source, target]) mkdirSync(directory);
    createFileKinds(source);
    run('setfattr', '-h', '-n', 'trusted.link', '-v', '1', join(source, 'symlink'));
    const expected = describeTree(source);
    run(
      'setfattr',
      '-n',
      'security.selinux',
      '-v',
      'system_u:object_r:var_lib_t:s0',
      `${source}/file`,
    );
    const repository = open(IMAGE);
    await repository.save(
      { swarm: 's', era: 0, run: 1, verify: 'full' },
      { item: 'db.1', method: 'files', atMs: 1, bytes: 1 },
      source,
      MANIFEST,
    );
    const [backup] = await repository.list();
    if (backup === undefined) throw new Error('the backup is not listed');
    t.strictSame(await repository.extract(backup, target), []);
    t.strictSame(describeTree(target), expected, "everything but the other host's SELinux label");
    t.ok(statSync(join(target, 'sparse')).blocks < 4_096, 'a hole stays one');

    const [root, live] = [join(dataDir, 'root'), join(dataDir, 'live')];
    for (const directory of [root, live]) mkdirSync(directory);
    const read = new InPlaceRead([{ name: 'v', source, path: source }]);
    await repository.saveLive(
      { swarm: 's', era: 0, run: 2, verify: 'sample', rehearses: true },
      { item: 'db.1', method: 'files', atMs: 2, bytes: 0 },
      await read.attach(root),
      async () => ({ bytes: 1, manifest: MANIFEST }),
    );
    await repository.extract((await repository.list())[0] ?? backup, live);
    t.strictSame(describeTree(join(live, 'v')), expected, 'the same files are read in place');
    await checkSymlinkSwap(t, repository, path, swapSource);
    const streamed = await repository.saveLive(
      { swarm: 's', era: 0, run: 3, verify: 'sample', rehearses: true },
      { item: 'db.1', method: 'dump', atMs: 3, bytes: 0 },
      { name: 'dump', produce: (write) => write(Buffer.alloc(1 << 20)) },
      async ({ fileBytes }) => ({ bytes: fileBytes, manifest: MANIFEST }),
    );
    t.equal(streamed.bytes, 1 << 20, 'a dump reaches the container as a stream');
    await until('the containers are removed', 60_000, () => daemon.docker('ps', '-aq') === '');

    // The engine's network namespace is empty, so restic keeps retrying.
    const stop = new AbortController();
    const proxy = 'http://me:hunter2@203.0.113.2:3128';
    const { env } = process;
    process.env = { PATH: env['PATH'], https_proxy: proxy };
    const s3 = { accessKeyId: 'id', secretAccessKey: 'secret' };
    const access = { repository: 's3:203.0.113.1/b', password: 'password', image: IMAGE, s3 };
    const probing = t.rejects(
      new Repository({ config: { dataDir }, engine }, access, stop.signal).probe(),
    );
    const id = await until('restic has the proxy', 60_000, () => {
      const id = daemon.docker('ps', '-q');
      const read = () => daemon.docker('exec', id, 'sh', '-c', 'cat /proc/[0-9]*/environ || true');
      return attempt(read)?.includes(`HTTPS_PROXY=${proxy}`) ? id : undefined;
    }).finally(() => Object.assign(process, { env }));
    t.notMatch(daemon.docker('inspect', id), /hunter2/);
    t.match(
      daemon.docker('exec', id, 'cat', '/proc/1/status'),
      /^CapEff:\s0+2$/m,
      'only DAC_OVERRIDE',
    );
    stop.abort(new Error('cancelled'));
    await probing;
    await until('the container is removed', 60_000, () => daemon.docker('ps', '-aq') === '');

    const scratch = join(dataDir, 'scratch');
    mkdirSync(scratch);
    const create = (name: string, directory: string) =>
      daemon.docker(
        'create',
        '--rm',
        '--network=host',
        '--name',
        name,
        '-v',
        `${directory}:/scratch`,
        IMAGE,
        'sh',
      );
    create('shoal-restic-000000000001', scratch);
    create('shoal-restic-000000000002', source);
    create('shoal-restic-of-a-user', scratch);
    rmdirSync(scratch);
    await repository.list();
    const listNames = () => daemon.docker('ps', '-a', '--format={{.Names}}').split('\n').sort();
    await until("a killed agent's container is removed", 60_000, () => listNames().length <= 2);
    t.strictSame(listNames(), ['shoal-restic-000000000002', 'shoal-restic-of-a-user']);

    // The manager's commands run in containers. The untrusted node uses the installed restic.
    const { nodes } = await startManager(t);
    const { signal } = new AbortController();
    const [edge, returned] = [join(dataDir, 'edge'), join(dataDir, 'returned')];
    for (const directory of [edge, join(edge, 'volume'), returned]) mkdirSync(directory);
    createFileKinds(join(edge, 'volume'));
    const replica = { service: 'till', slot: 1, runtime: 'engine', sources: [] } as const;
    const received = await receiveBackup(
      {
        host: { config: { dataDir }, engine },
        managerId: 'manager',
        node: { id: 'shop', description: { hostname: 'shop' } },
        access: { repository: path, password: 'password', image: IMAGE },
      },
      { swarm: 's', era: 0, run: 9, verify: 'full', item: 'till.1', replica, claims: [] },
      undefined,
      (request) =>
        withRelay(nodes, request.access, (access) =>
          new Repository({ config: { dataDir }, engine: undefined }, access, signal).save(
            request,
            { item: 'till.1', method: 'files', atMs: 1, bytes: 1 },
            edge,
            MANIFEST,
          ),
        ),
      signal,
    );
    await repository.extract((await findBackup(repository, received.id))!, returned);
    t.strictSame(
      describeTree(join(returned, 'volume')),
      describeTree(join(edge, 'volume')),
      'all kinds of files pass through a transit repository',
    );
  });
