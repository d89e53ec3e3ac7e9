// The parts of shoal/lab that need no running lab. lab.release.ts has the rest.
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import t from 'tap';
import { builtProgram } from '../../../src/base/io/package-root.ts';
import { startTimeOf } from '../../../src/base/io/process-stat.ts';
import { readOrEmpty } from '../../../src/base/io/read-or-empty.ts';
import { AgentClient } from '../../../src/cli/client/agent-client.ts';
import {
  deployArguments,
  execArguments,
  injectArguments,
  parseArguments,
  startArguments,
} from '../../../src/lab/api/arguments.ts';
import { OutputBuffer } from '../../../src/lab/api/command-io.ts';
import * as api from '../../../src/lab/api/index.ts';
import { Supervisor } from '../../../src/lab/api/subprocess.ts';
import { execInTask } from '../../../src/lab/api/task-exec.ts';
import { scratch } from '../../e2e/support/lab.ts';
import { start } from '../../e2e/support/process.ts';
import { until } from '../../support/until.ts';

const untilExited = (pid: string) =>
  until(`process ${pid} exits`, 30_000, () => startTimeOf(Number(pid)) === undefined);

t.test('the module exports only its released names', async (t) => {
  t.strictSame(Object.keys(api).sort(), ['LabError', 'checkHistory', 'startLab']);
});

t.test('an invalid argument is named', async (t) => {
  const exec = { target: 'node1', command: 'true', options: {} };
  for (const [schema, values, message] of [
    [startArguments, { options: { node: 3 } }, /^options: .*"node"/],
    [startArguments, { options: { nodes: '3' } }, /^options.nodes: .*number/],
    [startArguments, { options: { engine: 'lxc' } }, /^options.engine: .*podman/],
    [deployArguments, { files: [], options: {} }, /^files: /],
    [execArguments, { ...exec, command: 5 }, /^command: must be a string or an array/],
    [execArguments, { ...exec, command: ['a\0'] }, /^command.*NUL/],
    [execArguments, { ...exec, options: { timeoutMs: 2 ** 31 } }, /^options.timeoutMs: /],
    [execArguments, { ...exec, options: { env: { 'A=B': '' } } }, /^options.env/],
    [injectArguments, { faults: [] }, /^faults: /],
    [injectArguments, { faults: [{ fault: 'pause a', after: '1s' }] }, /"after"/],
  ] as const)
    t.throws(() => parseArguments<unknown>(schema, values), {
      code: 'LAB_INVALID_ARGUMENT',
      message,
    });
  const unusual = { ...exec, command: ['echo', ''], options: { env: { A: '' }, timeoutMs: 0.5 } };
  t.strictSame(parseArguments(execArguments, unusual), unusual);
  const fault: Required<api.FaultSpec> = {
    fault: 'a',
    for: '1s',
    flap: '1s',
    'one-way': true,
    paths: 'all',
    topology: 'random',
    seed: 0,
    names: ['db'],
  };
  t.strictSame(parseArguments(injectArguments, { faults: ['b', fault] }).faults, [
    { fault: 'b' },
    fault,
  ]);
});

t.test('output keeps split characters, and the end of a long stream', async (t) => {
  const output = new OutputBuffer();
  for (let i = 0; i < 40; i++) output.append(Buffer.alloc(1 << 20, 'x'));
  for (const byte of Buffer.from('€')) output.append(Buffer.of(byte));
  const text = output.end();
  t.strictSame([text.length, text.slice(-2)], [16 << 20, 'x€']);
});

t.test('a command returns its result, and leaves no child behind', async (t) => {
  const marker = join(scratch(t), 'cleaned');
  const supervisor = new Supervisor(['touch', marker], process.env);
  const sh = (script: string, options = {}) =>
    supervisor.run(['sh', '-c', script], process.env, options);
  t.strictSame(
    await sh('cat; echo "$A$NODE_OPTIONS" >&2; exit 3', {
      input: 'in',
      env: { A: 'a', NODE_OPTIONS: '--import=runner' },
    }),
    { exitCode: 3, stdout: 'in', stderr: 'a\n', timedOut: false },
  );
  await untilExited((await sh('sleep 600 & echo $!')).stdout);
  t.has(await sh('trap "" TERM; sleep 600', { timeoutMs: 20 }), { exitCode: 137, timedOut: true });
  const stop = new AbortController();
  const onProgress = (line: string) => stop.abort(new Error(line));
  await t.rejects(sh('echo stop >&2; sleep 600', { signal: stop.signal, onProgress }), {
    message: 'stop',
  });
  t.notOk(existsSync(marker));
  await supervisor.cleanUp();
  t.ok(existsSync(marker));
});

t.test('SIGKILL of the owner ends its commands and runs the cleanup', async (t) => {
  const dir = scratch(t);
  const script = `
    const [, module, dir] = process.argv;
    import(module).then(({ Supervisor }) => new Supervisor(['touch', dir + '/cleaned'], process.env)
      .run(['sh', '-c', 'echo $$ >"$0/pid"; sleep 600', dir], process.env));`;
  const owner = start(t, [
    process.execPath,
    '-e',
    script,
    builtProgram('src/lab/api/subprocess.js'),
    dir,
  ]);
  await until('the command runs', 60_000, () => readOrEmpty(join(dir, 'pid')) !== '');
  t.strictSame(readdirSync(dir), ['pid']);
  await owner.stop('SIGKILL');
  await until('the cleanup runs', 30_000, () => existsSync(join(dir, 'cleaned')));
  await untilExited(readFileSync(join(dir, 'pid'), 'utf8'));
});

t.test("a slow engine does not use up the timeout of a task's command", async (t) => {
  const socket = join(scratch(t), 'agent.sock');
  const requests: string[] = [];
  const server = createServer(({ url = '' }, response) => {
    requests.push(url.split('/').at(-1) ?? '');
    const Running = !requests.includes('signal');
    response.end(
      JSON.stringify({ Id: 'e', Pid: requests.length > 2 ? 9 : 0, Running, ExitCode: 137 }),
    );
  }).on('upgrade', (_request, connection) => {
    t.teardown(() => connection.destroy());
    connection.write('HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n');
  });
  await once(server.listen(socket), 'listening');
  t.teardown(() => server.close());
  const task = { containerId: 'c', nodeId: 'n', name: 'db.1' };
  t.has(await execInTask(new AgentClient(socket), task, ['sleep', '9'], { timeoutMs: 1 }), {
    timedOut: true,
  });
  t.strictSame(requests, ['exec', 'json', 'json', 'signal', 'json']);
});
