import { once } from 'node:events';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { dirname, join } from 'node:path';
import t, { type Test } from 'tap';
import { silentLogger } from '../../../src/base/logger.ts';
import type { ContainerSpec } from '../../../src/model/service-model.ts';
import type { ConfigId, SecretId, TaskId } from '../../../src/model/swarm-model.ts';
import { openHostRuntime } from '../../../src/runtime/index.ts';
import { newTaskId } from '../../conformance/runtime.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';

const never = new AbortController().signal;
const FILE = { uid: '0', gid: '0', mode: 0o444 };

/** A host whose private files contain `PRIVATE`. */
async function makeHost(t: Test, moreFiles: readonly string[] = []) {
  const root = makeTempDir('shl-hidden-');
  chmodSync(root, 0o755);
  const put = (name: string, text: string) => {
    const path = join(root, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(`${path}.new`, text);
    renameSync(`${path}.new`, path);
  };
  put('shared/public', 'public');
  mkdirSync(join(root, 'live'));
  symlinkSync('../archive/key', join(root, 'live/key'));
  symlinkSync('data', join(root, 'link-to-data'));
  let server = createServer();
  /** Creates all private files anew, as a restart or a renewal does. */
  const replace = async () => {
    for (const name of ['data/identity', 'run/proxy', 'shared/agent.json', 'archive/key'])
      put(name, 'PRIVATE');
    server.close();
    server = createServer().listen(join(root, 'shared/api.sock'));
    await once(server, 'listening');
  };
  await replace();
  const inRoot = (...names: string[]) => names.map((name) => join(root, name));
  const runtime = await openHostRuntime({
    dataDir: join(root, 'data/host'),
    log: silentLogger,
    hidden: () => ({
      folders: inRoot('link-to-data', 'run', 'missing'),
      files: [
        ...inRoot('shared/api.sock', 'shared/agent.json', 'shared/later', 'live/key'),
        ...inRoot('data/inside', 'missing/file'),
        ...moreFiles,
      ],
    }),
  });
  t.teardown(async () => {
    for (const { id } of await runtime.list()) await runtime.remove(id);
    await runtime.close();
    server.close();
    rmSync(root, { recursive: true });
  });
  const start = async (container: Partial<ContainerSpec>) => {
    const id = newTaskId();
    await runtime.prepare(
      {
        id,
        name: id,
        labels: {},
        network: 'isolated',
        hosts: [],
        secrets: new Map([['s' as SecretId, Buffer.from('secret ')]]),
        configs: new Map([['c' as ConfigId, Buffer.from('config ')]]),
        container: { image: 'host', args: ['sleep', '600'], ...container },
      },
      never,
    );
    await runtime.start(id);
    return id;
  };
  const exec = async (id: TaskId, script: string) => {
    let text = '';
    const output = async (_: string, data: Uint8Array) => {
      text += Buffer.from(data);
    };
    const spec = { command: ['sh', '-c', script], tty: false };
    await (await runtime.exec?.(id, spec, { output }, never))?.exited;
    return text;
  };
  return { root, put, replace, runtime, start, exec };
}

/** Prints the files and sockets below `root`, as seen directly and through each process and its descriptors. */
const survey = (root: string) => `
  for way in / /proc/[0-9]*/root /proc/[0-9]*/cwd; do (cd $way${root} && find . ! -type d) 2>/dev/null; done | sort -u
  for fd in /proc/[0-9]*/fd/*; do [ -d $fd ] && echo folder $fd; done; :`;

const options = { skip: skipUnless('root', 'native') };

t.test('private paths stay hidden when they are made anew', options, async (t) => {
  const { root, put, replace, runtime, start, exec } = await makeHost(t);
  const visible = './link-to-data\n./shared/public\n';
  const report = (name: string) =>
    `{ ${survey(root)}; } > /dev/shm/${name}.new; mv /dev/shm/${name}.new /dev/shm/${name}`;
  const id = await start({
    args: ['sh', '-c', `${report('command')}; exec sleep 600`],
    // With this capability the task may look into its init process.
    capabilityAdd: ['SYS_PTRACE'],
    // A survey has folders open itself, so no two may run at once.
    health: {
      test: [
        'CMD-SHELL',
        `[ -e /dev/shm/command -a ! -e /dev/shm/check ] || exit 0; ${report('check')}`,
      ],
      intervalMs: 200,
    },
  });
  for (const name of ['command', 'check']) {
    const read = () => exec(id, `cat /dev/shm/${name} 2>/dev/null`);
    t.equal(await until(name, 20_000, async () => (await read()) || undefined), visible, name);
  }
  await replace();
  put('shared/later', 'PRIVATE');
  t.equal(await exec(id, survey(root)), visible, 'exec');
  await runtime.stop(id, { graceMs: 0 });
  await runtime.start(id);
  t.equal(await exec(id, survey(root)), visible, 'the next run');
  t.equal(readFileSync(join(root, 'live/key'), 'utf8'), 'PRIVATE', 'the host keeps its files');
});

for (const readOnly of [false, true])
  t.test(`mounts show what they name; read-only: ${readOnly}`, options, async (t) => {
    const { root, start, exec } = await makeHost(t);
    const bind = (source: string, target = source) =>
      ({ type: 'bind', source: join(root, source), target: join(root, target) }) as const;
    const id = await start({
      readOnly,
      secrets: [{ secretId: 's' as SecretId, secretName: 's', file: { ...FILE, name: 's' } }],
      configs: [
        { configId: 'c' as ConfigId, configName: 'c', file: { ...FILE, name: `${root}/run/c` } },
      ],
      mounts: [
        bind('shared/api.sock'),
        bind('data/identity'),
        { type: 'bind', source: root, target: '/shl-parent' },
        { type: 'volume', source: 'named', target: '/shl-named' },
        { type: 'volume', target: join(root, 'shared/anonymous') },
      ],
    });
    const run = (script: string) => exec(id, `cd ${root}; ${script}`);
    t.equal(await run('cat /run/secrets/s run/c data/identity'), 'secret config PRIVATE');
    t.equal(await run('ls data run'), 'data:\nidentity\n\nrun:\nc\n', 'and nothing beside it');
    t.equal(await run('stat -c %F shared/api.sock'), 'socket\n');
    t.equal(await run('cat /shl-parent/run/proxy /shl-parent/live/key'), 'PRIVATEPRIVATE');
    t.equal(await run('touch /shl-named/a shared/anonymous/a'), '');
    t.ok(existsSync(join(root, 'data/host/volumes/named/_data/a')));
    const writable =
      'for f in /a a shared/a shared/public; do touch $f 2>/dev/null && echo $f; done';
    t.equal(await run(writable), readOnly ? '' : '/a\na\nshared/a\nshared/public\n');
  });

t.test('an entry of the root directory can be hidden', options, async (t) => {
  const { start, exec } = await makeHost(t, ['/var']);
  t.equal(await exec(await start({}), 'ls -d /var /usr 2>/dev/null'), '/usr\n');
});
