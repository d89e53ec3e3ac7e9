/** Runs services on rclone's volume plugin. Its remote is a directory that both engines see. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { scratch, TestLab } from '../e2e/support/lab.ts';
import { start } from '../e2e/support/process.ts';
import { createVolumeUser } from '../e2e/support/volumes.ts';
import { TestEngine } from '../support/engine.ts';
import { buildRootfs, TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { createCheapRepository } from '../support/restic.ts';
import { run } from '../support/run.ts';
import { TOOLS_CACHE } from '../support/tools.ts';
import { until } from '../support/until.ts';

const CURRENT = join(TOOLS_CACHE, 'docker-current/bin');
const DOCKERS = {
  "Debian's Docker": {},
  'the current Docker': { env: { PATH: `${CURRENT}:${process.env['PATH']}` } },
};
const skip = skipUnless('engine', 'lab', 'rclone', 'fusermount3', 'restic', `${CURRENT}/dockerd`);

/** Writes the directory that `docker plugin create` takes. */
function packagePlugin(directory: string, remote: string): void {
  const rootfs = buildRootfs({
    programs: ['rclone', 'fusermount3'],
    directories: ['mnt', 'remote', 'cache', 'run/docker/plugins'],
    links: { 'usr/bin/fusermount': 'fusermount3' },
  });
  mkdirSync(join(directory, 'rootfs'), { recursive: true });
  run('tar', '-C', join(directory, 'rootfs'), '-xf', rootfs);
  const config = {
    entrypoint: ['/usr/bin/rclone', 'serve', 'docker', '--base-dir=/mnt', '--cache-dir=/cache'],
    interface: { socket: 'rclone.sock', types: ['docker.volumedriver/1.0'] },
    linux: { capabilities: ['CAP_SYS_ADMIN'], devices: [{ path: '/dev/fuse' }] },
    network: { type: 'host' },
    propagatedMount: '/mnt',
    mounts: [{ type: 'bind', source: remote, destination: '/remote', options: ['rbind'] }],
  };
  writeFileSync(join(directory, 'config.json'), JSON.stringify(config));
}

const COMPOSE = `
services:
  app:
    image: ${TEST_IMAGE}
    command: [sh, -c, 'lines=$$(cat /data/starts); echo $$lines $$NODE >/data/starts; exec sleep 9999']
    environment: { NODE: '{{.Node.Hostname}}' }
    stop_signal: SIGKILL
    volumes: ['data:/data']
volumes:
  data:
    driver: nas
    driver_opts: { remote: /remote/app, allow_other: 'true', poll_interval: 0, dir_cache_time: 0 }`;

t.setTimeout(1_800_000);
for (const [name, how] of Object.entries(DOCKERS))
  t.test(name, { skip, timeout: 900_000 }, async (t) => {
    const engines = { node1: await TestEngine.up(t, how), node2: await TestEngine.up(t, how) };
    const { node1, node2 } = engines;
    t.comment(node1.docker('version', '--format={{.Server.Version}}'));
    const dir = scratch(t);
    const [remote, plugin] = [join(dir, 'remote'), join(dir, 'plugin')];
    for (const one of ['app', 'flags', 'legacy']) mkdirSync(join(remote, one), { recursive: true });
    packagePlugin(plugin, remote);
    for (const engine of [node1, node2]) engine.docker('plugin', 'create', 'nas', plugin);
    const lab = await TestLab.up(t, { nodes: 2 }, (index) => [
      '--engine-socket',
      (index === 0 ? node1 : node2).socket,
    ]);
    const { attempt, shoal, untilRuns, untilWaits } = createVolumeUser(lab);
    const read = (path: string) =>
      existsSync(join(remote, path)) ? readFileSync(join(remote, path), 'utf8').trim() : '';
    const untilReads = (path: string, text: string) =>
      until(`${path} has '${text}'`, 180_000, () => read(path) === text);
    const describe = (node: string) => shoal(`node inspect ${node}`);
    const createWriter = (service: string, mount: string) =>
      lab.on(
        'node1',
        ...['docker', 'service', 'create', '--detach', '--no-resolve-image', '--name', service],
        ...['--stop-signal=SIGKILL', '--mount', `source=${service},target=/data,${mount}`],
        ...[TEST_IMAGE, 'sh', '-c', 'echo written >/data/file; exec sleep 9999'],
      );

    await t.test('a service waits until the plugin is enabled', async (t) => {
      writeFileSync(join(dir, 'compose.yaml'), COMPOSE);
      await shoal(`stack deploy --detach --resolve-image never -c ${dir}/compose.yaml s`);
      await untilWaits('(missing plugin on 2 nodes)');
      node2.docker('plugin', 'enable', 'nas');
      t.equal(await untilRuns(), 'node2');
      await untilReads('app/starts', 'node2');
    });

    await t.test('the volume commands leave its data to the plugin', async (t) => {
      t.match(await shoal('volume ls'), /s_data +node2 +engine +in use +-/);
      for (const line of ['rm --force s_data', `export s_data ${dir}/data.tar`]) {
        const { code, stderr } = await attempt(`volume ${line}`);
        t.match([code, stderr], [1, /s_data has a driver .*use the tools of the storage/]);
      }
      writeFileSync(join(dir, 'password'), 'secret');
      await createCheapRepository(join(dir, 'repository'), 'secret').addNodeKey();
      const access = `${dir}/repository --password-file ${dir}/password --image host`;
      await shoal(`backup setup ${access} --schedule never`);
      // These engines have mount namespaces of their own. An empty mount point must not become a backup.
      const { code, stdout } = await attempt('backup run');
      t.match([code, stdout], [1, /s_app.1: failed: .*cannot see where the engine mounts volume/]);
      t.notMatch(node2.docker('ps', '-a'), /shoal-mount/);
    });

    await t.test('it moves to another node with its data', async (t) => {
      node1.docker('plugin', 'enable', 'nas');
      await until('node1 has it', 60_000, async () => (await describe('node1')).includes('nas:'));
      await lab.lab.stopAgent('node2', 'SIGKILL');
      await lab.on('node2', 'ip', 'link', 'set', 'eth0', 'down');
      await node2.stop();
      await untilReads('app/starts', 'node2 node1');
      t.equal(await untilRuns(), 'node1');
      await shoal('stack rm s');
      await until('the container is gone', 60_000, () => !node1.docker('ps', '-aq'));
      t.equal(read('app/starts'), 'node2 node1', 'the data outlives the stack');
    });

    await t.test('--mount passes its options, and may name the tag', async () => {
      await createWriter('flags', 'volume-driver=nas:latest,volume-opt=remote=/remote/flags');
      await untilReads('flags/file', 'written');
      await shoal('service rm flags');
      await until('the container is gone', 60_000, () => !node1.docker('ps', '-aq'));
    });

    await t.test('labels follow a reload of the engine', async () => {
      writeFileSync(join(node1.dir, 'etc/daemon.json'), '{"labels": ["disk=ssd"]}');
      process.kill(node1.pid ?? Number.NaN, 'SIGHUP');
      await until('node1 has it', 60_000, async () => (await describe('node1')).includes('"ssd"'));
    });

    await t.test('cluster volumes are refused', async (t) => {
      const mount = 'type=cluster,source=csi,target=/data';
      const lines = [`service create --detach --no-resolve-image --mount ${mount} ${TEST_IMAGE}`];
      // Below API 1.42, the CLI rejects these flags itself.
      if ('env' in how)
        for (const flag of ['--scope=multi', '--sharing=all', '--group=g'])
          lines.push(`volume create --driver nas ${flag} csi`);
      for (const line of lines) {
        const { code, stderr } = await lab.docker('node1', ...line.split(' '));
        t.match([code, stderr], [1, /cluster volumes \(CSI\) are not supported/], line);
      }
      t.equal(await lab.dockerMust('node1', 'volume', 'create', 'plain'), 'plain');
    });

    // This comes last, because Docker's volume commands wait for a legacy plugin that has stopped.
    await t.test('a disabled plugin is withdrawn, and a legacy plugin is found', async (t) => {
      node1.docker('plugin', 'disable', '--force', 'nas');
      await until(
        'node1 lacks it',
        60_000,
        async () => !(await describe('node1')).includes('nas:'),
      );
      await createWriter('legacy', `volume-driver=old,volume-opt=remote=${remote}/legacy`);
      await until('it waits', 60_000, async () =>
        (await shoal('service ps --no-trunc legacy')).includes('missing plugin'),
      );
      const rclone = start(t, [
        ...['nsenter', '--target', `${node1.pid}`, '--mount', 'rclone', 'serve', 'docker'],
        ...['--socket-addr=/run/docker/plugins/old.sock', `--config=${dir}/rclone.conf`],
        ...[`--base-dir=${dir}/mounts`, `--cache-dir=${dir}/cache`],
      ]);
      await untilReads('legacy/file', 'written');
      await shoal('service rm legacy');
      await until('the container is gone', 60_000, () => !node1.docker('ps', '-aq'));
      node1.docker('volume', 'rm', 'legacy');
      await rclone.stop();
    });
  });
