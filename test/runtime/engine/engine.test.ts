import { existsSync, readlinkSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { silentLogger } from '../../../src/base/logger.ts';
import type { ContainerSpec } from '../../../src/model/service-model.ts';
import type { TaskId } from '../../../src/model/swarm-model.ts';
import { EngineRuntime } from '../../../src/runtime/engine/index.ts';
import { sandboxName } from '../../../src/runtime/engine/wire/container-json.ts';
import type { RuntimeEvent, RuntimeTask } from '../../../src/runtime/index.ts';
import { itemsOf } from '../../support/blocks.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { TestEngine } from '../../support/engine.ts';
import { importImage, TEST_IMAGE } from '../../support/image.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';

const never = new AbortController().signal;
const log = silentLogger;

function taskOf(
  id: string,
  container: Partial<ContainerSpec>,
  more: Partial<RuntimeTask> = {},
): RuntimeTask {
  return {
    id: id as TaskId,
    name: `web.1.${id}`,
    container: { image: TEST_IMAGE, ...container },
    labels: { 'com.docker.swarm.task.id': id },
    secrets: new Map(),
    configs: new Map(),
    network: 'resolver',
    hosts: [{ address: '10.0.9.3', name: 'me' }],
    ...more,
  };
}

const shell = (script: string) => ({ command: ['sh', '-c'], args: [script] });

const skip = skipUnless('engine');

t.test('runs tasks in a real engine', { skip, timeout: 180_000 }, async (t) => {
  const engine = await TestEngine.up(t);
  // A tmpfs that the engine sees too, although it runs in another mount namespace.
  const filesDir = makeTempDir('shoal-files-', '/dev/shm');
  t.teardown(() => rmSync(filesDir, { recursive: true, force: true }));
  const config = {
    socketPath: engine.socket,
    owner: 'o1',
    filesDir,
    namesDir: `${filesDir}/names`,
    prefersLocalImages: true,
  };
  let runtime = new EngineRuntime(config, log);
  t.teardown(() => runtime.close());
  const events: RuntimeEvent[] = [];
  runtime.onEvent((event) => events.push(event));
  const eventOf = async (id: string, kind: RuntimeEvent['kind']) => {
    for (let tries = 0; tries < 400; tries++) {
      const event = events.find((one) => one.id === id && one.kind === kind);
      if (event !== undefined) return event;
      await new Promise((resolve) => setTimeout(resolve, 25));
    }
    return undefined;
  };
  const linesOf = async (id: string) => {
    const lines: string[] = [];
    const query = { stdout: true, stderr: true, follow: false };
    for await (const { stream, data } of itemsOf(runtime.logs(id as TaskId, query, never)))
      lines.push(`${stream}: ${Buffer.from(data)}`);
    return lines;
  };

  await t.test('obtains an image again that a prune has removed before its use', async (t) => {
    const image = `shoal.invalid/web:${'a'.repeat(64)}`;
    let copies = 0;
    const obtain = async () => void (++copies > 1 && engine.docker('tag', TEST_IMAGE, image));
    const imagePeers = { sharesPulls: false, obtain, afterPull: () => {} };
    const other = new EngineRuntime({ ...config, owner: 'o3', imagePeers }, log);
    t.teardown(() => other.close());
    const task = taskOf('pruned', { image });
    await other.prepare(task, never);
    t.equal(copies, 2);
    await other.remove(task.id);
  });

  await t.test('tells the TCP ports that an image exposes', async (t) => {
    const made = engine.docker('create', TEST_IMAGE).trim();
    engine.docker('commit', '-c', 'EXPOSE 3000 53/udp', made, 'exposing:1');
    engine.docker('rm', made);
    for (const [image, ports] of [
      ['exposing:1', [3000]],
      [TEST_IMAGE, []],
    ] as const) {
      const task = taskOf(`exposes${ports.length}`, { image });
      await runtime.prepare(task, never);
      t.strictSame(await runtime.exposedPorts(task.id), ports);
      await runtime.remove(task.id);
    }
  });

  await t.test('seeds an empty volume that is in use only when the task starts', async (t) => {
    importImage([engine.socket], 'seeded:1', { files: { 'data/seed': 'x' } });
    const mounts = [{ type: 'volume', source: 'shared', target: '/data' }] as const;
    const [old, next] = [TEST_IMAGE, 'seeded:1'].map((image, at) =>
      taskOf(`seed${at}`, { image, mounts, ...shell('sleep 600') }),
    ) as [RuntimeTask, RuntimeTask];
    const { containerId } = await runtime.prepare(old, never);
    await runtime.start(old.id);
    const listFiles = () => engine.docker('exec', containerId, 'ls', '/data');
    await runtime.prepare(next, never);
    t.equal(listFiles(), '');
    await runtime.start(next.id);
    t.equal(listFiles(), 'seed');
    t.equal(engine.docker('ps', '-aq', '--filter', 'name=shoal-seed'), '');
    for (const { id } of [old, next]) await runtime.remove(id);
  });

  await t.test('keeps apart the volumes of two stacks that derive the same name', async (t) => {
    const label = 'com.docker.stack.namespace';
    engine.docker('volume', 'create', '--label', `${label}=shop_x`, 'shop_x_db');
    const mounting = (id: string, labels: Record<string, string>) =>
      taskOf(id, {
        mounts: [{ type: 'volume', source: 'shop_x_db', target: '/d', volume: { labels } }],
      });
    await t.rejects(
      runtime.prepare(mounting('claims', { [label]: 'shop' }), never),
      /volume shop_x_db belongs to stack shop_x/,
    );
    for (const task of [mounting('owns', { [label]: 'shop_x' }), mounting('external', {})]) {
      await t.resolves(runtime.prepare(task, never));
      await runtime.remove(task.id);
    }
  });

  await t.test("takes no image's label for the sandbox of another task", async (t) => {
    const made = engine.docker('create', TEST_IMAGE).trim();
    engine.docker('commit', '-c', 'LABEL com.docker.shoal.sandbox=second', made, 'labelled:1');
    engine.docker('rm', made);
    const [first, second] = [taskOf('first', { image: 'labelled:1' }), taskOf('second', {})];
    const { containerId } = await runtime.prepare(first, never);
    await t.resolves(runtime.prepare(second, never));
    await runtime.remove(second.id);
    t.match(engine.docker('ps', '-aq', '--no-trunc'), containerId);
    await runtime.remove(first.id);
  });

  await t.test('a task whose name files were not written yet is not prepared', async (t) => {
    const task = taskOf('halfway', {});
    await runtime.prepare(task, never);
    for (const file of ['hosts', 'resolv.conf'])
      writeFileSync(join(config.namesDir, sandboxName(task.id), file), '');
    t.match(await runtime.list(), [{ id: task.id, state: 'exited' }]);
    await runtime.remove(task.id);
  });

  await t.test('prepares, starts, restarts and removes a task', async (t) => {
    const id = 'life' as TaskId;
    const task = taskOf(id, {
      ...shell('hostname; cat /etc/hosts /etc/resolv.conf; echo oops >&2; exit 3'),
      hostname: 'shell7',
      hosts: ['10.9.9.9 db database'],
      dns: { search: ['corp.example'] },
    });
    const prepared = await runtime.prepare(task, never);
    t.match(prepared.netns, /^\/proc\/\d+\/ns\/net$/);
    t.not(readlinkSync(prepared.netns ?? ''), readlinkSync('/proc/self/ns/net'));
    t.strictSame(await runtime.prepare(task, never), prepared, 'prepare is idempotent');
    t.match(await runtime.list(), [{ id, state: 'prepared', netns: prepared.netns }]);
    const running = await runtime.start(id);
    t.equal(running.containerId, prepared.containerId);
    t.match(await eventOf(id, 'exited'), { exitCode: 3 });
    const lines = await linesOf(id);
    t.ok(lines.includes('stdout: shell7\n'));
    t.ok(lines.includes('stderr: oops\n'));
    for (const line of [
      '10.0.9.3\tme',
      '10.9.9.9\tdb',
      '10.9.9.9\tdatabase',
      'nameserver 127.0.0.11',
      'search corp.example',
    ])
      t.ok(lines.includes(`stdout: ${line}\n`), line);
    t.match(await runtime.list(), [{ id, state: 'exited', exitCode: 3 }]);
    await runtime.stop(id, { graceMs: 0 });
    t.equal(events.filter((event) => event.id === id && event.kind === 'exited').length, 1);

    await runtime.start(id);
    t.equal(
      (await linesOf(id)).filter((line) => line === 'stderr: oops\n').length >= 1,
      true,
      'restarted',
    );
    await runtime.remove(id);
    await runtime.remove(id);
    t.strictSame(await runtime.list(), []);
    t.equal(engine.docker('ps', '-aq'), '');
  });

  await t.test('sets up names as the engine does on its own networks', async (t) => {
    const script = 'hostname; hostname -i; cat /etc/hostname /etc/hosts /etc/resolv.conf';
    engine.docker('network', 'create', 'own');
    const runOnOwn = (...options: string[]) => {
      const ref = engine.docker(
        ...['run', '-d', '--network', 'own', '--add-host', 'up.example:host-gateway'],
        ...[...options, TEST_IMAGE, 'sh', '-c', script],
      );
      engine.docker('wait', ref);
      const output = engine.docker('logs', ref);
      engine.docker('rm', ref);
      return { ref, output };
    };
    const runTask = async (id: TaskId, hostname?: string) => {
      const container = { ...shell(script), hosts: ['host-gateway up.example'] };
      const { containerId } = await runtime.prepare(
        taskOf(
          id,
          { ...container, ...(hostname === undefined ? {} : { hostname }) },
          { hosts: [{ address: '10.0.9.3', name: '' }] },
        ),
        never,
      );
      await runtime.start(id);
      await eventOf(id, 'exited');
      const output = (await linesOf(id)).map((line) => line.replace('stdout: ', '')).join('');
      await runtime.remove(id);
      return { ref: containerId, output: output.trim() };
    };
    /** Replaces the container's own id and address; splits lines of several names. */
    const neutral = ({ ref, output }: { ref: string; output: string }) =>
      output
        .replaceAll(ref.slice(0, 12), 'ID')
        .replaceAll(/\b(?:10\.0\.9\.3|172\.18\.0\.\d+)\b/g, 'ADDRESS')
        .split('\n')
        .flatMap((line) => {
          const [address, ...names] = line.trim().split(/\s+/);
          return address === 'ADDRESS' ? names.map((name) => `ADDRESS ${name}`) : [line.trim()];
        });
    const unnamed = neutral(await runTask('names1' as TaskId));
    t.ok(unnamed.includes('ADDRESS ID'), 'the host name, the short container id, resolves');
    t.strictSame(unnamed, neutral(runOnOwn()));
    t.strictSame(
      neutral(await runTask('names2' as TaskId, 'web.example.org')),
      neutral(runOnOwn('--hostname', 'web.example.org')),
    );
    engine.docker('network', 'rm', 'own');
  });

  await t.test('mounts secrets and configs read-only with their owner and mode', async (t) => {
    const id = 'files' as TaskId;
    const file = (name: string) => ({ name, uid: '65534', gid: '7', mode: 0o440 });
    const task = taskOf(
      id,
      {
        ...shell(
          'cat /run/secrets/pw /etc/app.conf; stat -c "%u %g %a" /run/secrets/pw; echo x > /run/secrets/pw',
        ),
        secrets: [{ secretId: 's' as never, secretName: 'pw', file: file('pw') }],
        configs: [{ configId: 'c' as never, configName: 'conf', file: file('/etc/app.conf') }],
      },
      {
        secrets: new Map([['s' as never, Buffer.from('geheim\n')]]),
        configs: new Map([['c' as never, Buffer.from('port = 1\n')]]),
      },
    );
    await runtime.prepare(task, never);
    await runtime.start(id);
    t.match(await eventOf(id, 'exited'), { exitCode: 1 });
    const lines = await linesOf(id);
    const written = lines.filter((line) => line.startsWith('stdout'));
    t.strictSame(written, ['stdout: geheim\n', 'stdout: port = 1\n', 'stdout: 65534 7 440\n']);
    t.ok(lines.some((line) => /^stderr: .*Read-only/.test(line)));

    rmSync(`${filesDir}/${id}`, { recursive: true });
    events.length = 0;
    await runtime.prepare(task, never);
    await runtime.start(id);
    await eventOf(id, 'exited');
    const secrets = (await linesOf(id)).filter((line) => line.includes('geheim'));
    t.equal(secrets.length, 2, 'written again after a reboot');
    await runtime.remove(id);
    t.throws(() => readlinkSync(`${filesDir}/${id}`), { code: 'ENOENT' });
  });

  await t.test('stops by signal, and by SIGKILL after the grace period', async (t) => {
    const id = 'stubborn' as TaskId;
    await runtime.prepare(
      taskOf(id, shell('trap "echo no" TERM; echo trapped; while :; do sleep 0.1; done')),
      never,
    );
    const { pid } = await runtime.start(id);
    t.ok(pid > 0);
    await until(async () => (await linesOf(id)).length === 1);
    // The test fires the grace period's timer itself, so nothing else can end the container.
    const graceMs = 3_600_000;
    const timers = t.capture(globalThis, 'setTimeout', setTimeout);
    const stopped = runtime.stop(id, { graceMs });
    const expire = await until(
      'the grace period starts',
      30_000,
      () => timers.calls.find(({ args }) => args[1] === graceMs)?.args[0],
    );
    timers.restore();
    await until(async () => (await linesOf(id)).length === 2);
    t.notOk(
      events.some((event) => event.id === id && event.kind === 'exited'),
      'the container survives SIGTERM',
    );
    expire();
    await stopped;
    t.match(
      events.find((event) => event.id === id && event.kind === 'exited'),
      { exitCode: 137 },
      'emitted before stop resolves',
    );
    await runtime.remove(id);

    const polite = 'polite' as TaskId;
    await runtime.prepare(
      taskOf(polite, {
        ...shell('trap "exit 5" USR1; echo trapped; while :; do sleep 0.1; done'),
        stopSignal: 'SIGUSR1',
      }),
      never,
    );
    await runtime.start(polite);
    await until(async () => (await linesOf(polite)).length > 0);
    await runtime.stop(polite, { graceMs: 20_000 });
    t.match(
      events.find((event) => event.id === polite),
      { exitCode: 5 },
    );
    await runtime.remove(polite);
  });

  await t.test('emits health changes', async (t) => {
    const id = 'health' as TaskId;
    const health = {
      test: ['CMD-SHELL', 'echo seen; test -e /tmp/ok'],
      intervalMs: 200,
      retries: 2,
    };
    await runtime.prepare(
      taskOf(id, { ...shell('sleep 1; touch /tmp/ok; sleep 1000'), health }),
      never,
    );
    t.match(await runtime.start(id), { health: 'starting' });
    for (let tries = 0; tries < 200; tries++) {
      if (
        events.some(
          (event) => event.id === id && event.kind === 'health' && event.health === 'healthy',
        )
      )
        break;
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    const healths = events.flatMap((event) =>
      event.id === id && event.kind === 'health' ? [event.health] : [],
    );
    t.equal(healths.at(-1), 'healthy');
    t.match(
      events.findLast((event) => event.id === id),
      { output: 'seen\n' },
    );
    await runtime.remove(id);
  });

  await t.test('reports errors of the engine', async (t) => {
    const noImage = taskOf('noimage', { image: 'registry.invalid/none:1' });
    await t.rejects(runtime.prepare(noImage, never), { code: 'RUNTIME_FAILED' });
    const badMount = taskOf('badmount', {
      mounts: [{ type: 'bind', source: '/no/such/place', target: '/x' }],
    });
    await t.rejects(runtime.prepare(badMount, never), {
      code: 'RUNTIME_REJECTED',
      message: /bind source path does not exist/,
    });
    await runtime.remove('badmount' as TaskId);
    const noProgram = taskOf('noprogram', { command: ['/no/such/program'] });
    await runtime.prepare(noProgram, never);
    await t.rejects(runtime.start('noprogram' as TaskId), {
      code: 'RUNTIME_FAILED',
      message: /no such file|not found/,
    });
    t.match(await runtime.list(), [{ id: 'noprogram', state: 'exited', exitCode: 127 }]);
    t.strictSame(
      events.filter((event) => event.id === 'noprogram'),
      [],
    );
    await runtime.remove('noprogram' as TaskId);
    await t.rejects(runtime.start('nobody' as TaskId), { code: 'RUNTIME_NOT_FOUND' });
    await runtime.stop('nobody' as TaskId, { graceMs: 0 });
  });

  await t.test('notices containers that a user has removed', async (t) => {
    const task = taskOf('removed', {});
    engine.docker('rm', (await runtime.prepare(task, never)).containerId);
    await t.rejects(runtime.start(task.id), { code: 'RUNTIME_NOT_FOUND' });
    const { containerId } = await runtime.prepare(task, never);
    t.match(await runtime.start(task.id), { containerId }, 'the new container starts');
    t.match(engine.docker('exec', containerId, 'cat', '/proc/1/status'), /Seccomp:\s2/);
    engine.docker('rm', '-f', containerId);
    t.match(await eventOf(task.id, 'exited'), { exitCode: 137 });
    await runtime.remove(task.id);
  });

  await t.test('applies limits and reports OOM kills', async (t) => {
    const id = 'oom' as TaskId;
    const memoryBytes = 16 << 20;
    // The engine misses a kill that comes before it watches the cgroup, or whose event comes after that of the exit.
    await runtime.prepare(
      taskOf(id, shell('sleep 1; tail /dev/zero; c=$?; sleep 1; exit $c'), {
        resources: { limits: { memoryBytes, nanoCpus: 5e8, pids: 20 } },
      }),
      never,
    );
    const limits = engine.docker(
      'inspect',
      `web.1.${id}`,
      '--format',
      '{{.HostConfig.Memory}} {{.HostConfig.NanoCpus}} {{.HostConfig.PidsLimit}}',
    );
    t.equal(limits, `${memoryBytes} 500000000 20`);
    await runtime.start(id);
    t.match(await eventOf(id, 'exited'), { exitCode: 137, oomKilled: true });
    await runtime.remove(id);
  });

  await t.test('runs a task with a terminal on the host network and follows its log', async (t) => {
    const id = 'tty' as TaskId;
    await runtime.prepare(
      taskOf(
        id,
        { ...shell('test -t 1 && echo terminal; sleep 1; echo more; sleep 1000'), tty: true },
        { network: 'host' },
      ),
      never,
    );
    t.match(await runtime.prepare(taskOf(id, {}, { network: 'host' }), never), {
      netns: undefined,
    });
    await runtime.start(id);
    const lines: string[] = [];
    for await (const record of itemsOf(
      runtime.logs(id, { stdout: true, stderr: true, follow: true }, never),
    )) {
      lines.push(String(Buffer.from(record.data)));
      t.ok(record.atNs > 1_700_000_000_000_000_000n);
      if (lines.length === 2) break;
    }
    t.strictSame(lines, ['terminal\r\n', 'more\r\n']);
    await runtime.remove(id);
  });

  await t.test('applies privileges, and creates the source of a bind mount', async (t) => {
    const id = 'limited' as TaskId;
    const denied = { names: ['mkdir', 'mkdirat'], action: 'SCMP_ACT_ERRNO' };
    const profile = JSON.stringify({ defaultAction: 'SCMP_ACT_ALLOW', syscalls: [denied] });
    const bind = { createMountpoint: true };
    const container = {
      ...shell('grep NoNewPrivs /proc/self/status; mkdir /tmp/a 2>&1; touch /made/file'),
      mounts: [
        { type: 'bind', source: `${filesDir}/new/folder`, target: '/made', bind },
        { type: 'bind', source: engine.logFile, target: '/file', bind },
      ],
      privileges: {
        NoNewPrivileges: true,
        Seccomp: { Mode: 'custom', Profile: Buffer.from(profile).toString('base64') },
        AppArmor: { Mode: 'disabled' },
        SELinuxContext: { Disable: false, User: '', Role: '', Type: 'svirt_t', Level: 's0:c1' },
      },
    } as const;
    const { containerId } = await runtime.prepare(taskOf(id, container), never);
    await runtime.start(id);
    t.match(await eventOf(id, 'exited'), { exitCode: 0 });
    t.match(await linesOf(id), [/NoNewPrivs:\s1/, /Operation not permitted/]);
    t.ok(existsSync(`${filesDir}/new/folder/file`));
    t.strictSame(
      JSON.parse(engine.docker('inspect', '-f', '{{json .HostConfig.SecurityOpt}}', containerId)),
      [
        ...['label=type:svirt_t', 'label=level:s0:c1', `seccomp=${profile}`],
        ...['apparmor=unconfined', 'no-new-privileges=true'],
      ],
    );
    await runtime.remove(id);
  });

  await t.test('finds tasks after restarts of the agent and of the engine', async (t) => {
    const id = 'stays' as TaskId;
    const { netns } = await runtime.prepare(taskOf(id, shell('sleep 1000')), never);
    const { pid } = await runtime.start(id);
    await runtime.close();
    runtime = new EngineRuntime(config, log);
    runtime.onEvent((event) => events.push(event));
    t.match(await runtime.list(), [
      { id, state: 'running', pid, netns, labels: { 'com.docker.swarm.task.id': id } },
    ]);
    t.match(await runtime.describe(), { name: 'docker', engineSocket: engine.socket });
    const other = new EngineRuntime({ ...config, owner: 'o2' }, log);
    t.strictSame(await other.list(), [], 'tasks of other agents are not listed');
    await other.close();

    await engine.stop();
    await t.rejects(runtime.list(), { code: 'RUNTIME_UNAVAILABLE', message: /cannot be reached/ });
    await engine.start();
    t.match(await eventOf(id, 'exited'), { exitCode: 137 }, 'the missed exit is reported');
    await runtime.remove(id);
    t.equal(engine.docker('ps', '-aq'), '');
  });
});
