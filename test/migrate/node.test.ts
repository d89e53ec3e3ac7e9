import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { loadConfig } from '../../src/agent/host/config.ts';
import { openLog } from '../../src/agent/host/log.ts';
import { STATE_FILE, StateFile } from '../../src/agent/host/state-file.ts';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { ProcessChannel } from '../../src/data-process/channel.ts';
import { proxyProcess, socketStem } from '../../src/data-process/processes.ts';
import { migrateNode } from '../../src/migrate/node.ts';
import { convertNodeFiles } from '../../src/migrate/node-files.ts';
import { ORIGINALS_DIR } from '../../src/migrate/node-originals.ts';
import { inferProtocolVersion, readProtocolVersion } from '../../src/migrate/node-version.ts';
import { generationOf, PROTOCOL_VERSION } from '../../src/model/protocol-version.ts';
import { overlayResolvConf, withSecondNameServer } from '../../src/model/resolv-conf.ts';
import { SOCKET_GUARD } from '../../src/previous/socket-guard.ts';
import { makeTempDir } from '../support/cleanup/index.ts';
import { enterNewNetns, ip } from '../support/netns-fixture.ts';
import { skipUnless } from '../support/prerequisites.ts';

const RELEASES = ['0.1', '0.2', '0.5', '0.6', '0.7', '0.8', '0.9'];
const CONVERTED = [STATE_FILE, 'tasks.json', 'assignments.json'];
const skip = skipUnless('root', 'tar');

if (!skip) {
  enterNewNetns();
  ip('link', 'add', 'eth0', 'up', 'type', 'veth', 'peer', 'name', 'veth0');
  ip('link', 'set', 'veth0', 'up');
  ip('address', 'add', '10.213.0.11/16', 'dev', 'eth0');
}

function unpack(t: Test, release: string) {
  const dataDir = makeTempDir('shoal-migrate-');
  t.teardown(() => rmSync(dataDir, { recursive: true }));
  const archive = join(packageRoot(), 'test/compatibility', `data-${release}.tar.gz`);
  execFileSync('tar', ['-xzf', archive, '-C', dataDir]);
  const read = (...path: string[]) => readFileSync(join(dataDir, ...path), 'utf8');
  const config = loadConfig({
    'data-dir': dataDir,
    'engine-socket': 'none',
    'log-level': 'silent',
  });
  const swarm = () => new StateFile(join(dataDir, STATE_FILE)).swarm!;
  return {
    dataDir,
    read,
    swarm,
    migrate: () => migrateNode(config, openLog(config)),
    infer: async () =>
      generationOf({ featureLevel: await inferProtocolVersion(dataDir, swarm(), silentLogger) }),
    edit(name: string, change: (text: string) => string) {
      writeFileSync(join(dataDir, name), change(read(name)));
    },
  };
}

/** Imitates a data process, under the pid of a process that only waits. */
async function addDataProcess(t: Test, dataDir: string, version: string, rows: unknown[]) {
  const child = spawn('cat');
  await once(child, 'spawn');
  const server = createServer(
    (socket) => new ProcessChannel(socket, { hello: () => ({ version, rows }) }),
  );
  await once(server.listen(proxyProcess(socketStem(dataDir), child.pid!).socketPath), 'listening');
  t.teardown(() => [child.kill(), server.close()]);
}

for (const release of RELEASES)
  t.test(`the files of ${release} are converted once`, { skip }, async (t) => {
    const { dataDir, read, swarm, migrate, infer } = unpack(t, release);
    const before = CONVERTED.map((name) => read(name));
    const identity = read('identity/identity.json');
    t.equal(await infer(), release === '0.9' ? 'previous' : 'outdated');
    await migrate();
    t.equal(readProtocolVersion(dataDir), PROTOCOL_VERSION);
    t.has(swarm().home, { interfaceName: 'eth0', address: '10.213.0.11' });
    t.equal(read('identity/identity.json'), identity);
    const after = CONVERTED.map((name) => read(name));
    t.notMatch(after.join(), /otherInterfaces|needs Shoal 0\.6/);
    for (const [i, name] of CONVERTED.entries())
      if (after[i] !== before[i])
        t.equal(read(ORIGINALS_DIR, name), before[i], `the original ${name}`);
    convertNodeFiles(dataDir, []);
    t.strictSame(
      CONVERTED.map((name) => read(name)),
      after,
      'a repetition changes nothing',
    );
  });

t.test('the running data process decides, and not a retired one', { skip }, async (t) => {
  const cases = [
    ['0.9', [['0.8.0+955b050', [{}]]], 'outdated'],
    ['0.8', [['0.9.0+958272f', [{}]]], 'previous'],
    ['0.8', [['0.10.0', [{}]]], 'previous'],
    [
      '0.9',
      [
        ['0.9.0', [{}]],
        ['0.8.0', []],
      ],
      'previous',
    ],
  ] as const;
  for (const [files, processes, wanted] of cases) {
    const { dataDir, infer } = unpack(t, files);
    for (const [version, rows] of processes) await addDataProcess(t, dataDir, version, [...rows]);
    t.equal(await infer(), wanted, `${processes[0][0]} on the files of ${files}`);
  }
});

t.test('old values get their present form, and unknown fields stay', { skip }, async (t) => {
  const { dataDir, read, edit, migrate } = unpack(t, '0.1');
  const failed = { state: 'failed', atMs: 1, message: '', error: 'task: non-zero exit (3)' };
  edit('tasks.json', () => JSON.stringify({ schema: 1, tasks: { a: failed } }));
  edit('assignments.json', (text) =>
    text.replace('"env":[', `"later":1,"env":["${SOCKET_GUARD}",`),
  );
  const resolver = { path: join(dataDir, 'resolv.conf'), before: 'nameserver 192.0.2.53\n' };
  writeFileSync(resolver.path, overlayResolvConf(resolver.before));
  writeFileSync(join(dataDir, 'containers.json'), JSON.stringify({ containers: [{ resolver }] }));
  await migrate();
  t.strictSame(JSON.parse(read('tasks.json')).tasks, { a: { ...failed, causes: ['exit'] } });
  t.match(read('assignments.json'), '"restartGraceMs":60000');
  t.match(read('assignments.json'), '"later":1');
  t.notMatch(read('assignments.json'), SOCKET_GUARD);
  t.equal(read('resolv.conf'), withSecondNameServer(overlayResolvConf(resolver.before)));
});

t.test('a corrupt file is never replaced', { skip }, async (t) => {
  const { dataDir, read, edit, migrate } = unpack(t, '0.6');
  const state = read(STATE_FILE);
  for (const name of CONVERTED) edit(name, () => '{"schema":');
  await t.rejects(migrate(), { code: 'PREFLIGHT_DATA_DIR' });
  t.equal(readProtocolVersion(dataDir), undefined);
  edit(STATE_FILE, () => state);
  await migrate();
  t.strictSame([read('tasks.json'), read('assignments.json')], ['{"schema":', '{"schema":']);
});

t.test('the originals expire after a month', { skip }, async (t) => {
  const { dataDir, migrate } = unpack(t, '0.6');
  const path = join(dataDir, ORIGINALS_DIR);
  await migrate();
  for (const days of [29, 31]) {
    const then = new Date(Date.now() - days * 86_400_000);
    utimesSync(path, then, then);
    await migrate();
    t.equal(existsSync(path), days === 29);
  }
});
