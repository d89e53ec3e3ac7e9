import { execFile } from 'node:child_process';
import { existsSync, readlinkSync } from 'node:fs';
import { promisify } from 'node:util';
import t from 'tap';
import { exitCodeOfSignal } from '../../src/cli/foreground.ts';
import { formatHosts } from '../../src/cli/run/sandbox.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import {
  CLI_WAIT,
  fakeAgent,
  root,
  shoal,
  shoalCommand,
  startShoal,
  type Teardown,
} from './shoal.ts';

const skip = skipUnless('root');
const execute = promisify(execFile);

/** Answers attach requests without attaching, and records the namespaces of the targets. */
async function attachingAgent(t: Teardown, refuse = false) {
  const namespaces: string[] = [];
  const pids: number[] = [];
  const agent = await fakeAgent(t, ({ path, body }) => {
    if (path.endsWith('detach')) return { status: 200, body: [] };
    const { network, name, target } = body as {
      network: string;
      name: string;
      target: { kind: string; pid: number };
    };
    if (refuse && network === 'second') return { status: 403, body: { message: 'no', code: 'NO' } };
    pids.push(target.pid);
    namespaces.push(readlinkSync(`/proc/${target.pid}/ns/net`));
    const made = { id: `id-${network}`, networkName: network, name, addresses: ['10.0.1.5/24'] };
    return { status: 201, body: made };
  });
  return { ...agent, namespaces, pids };
}

const run = (socket: string, ...args: string[]) => shoal(['run', '--socket', socket, ...args]);
const sh = (script: string) => ['--network', 'mesh', '--', 'sh', '-c', script];

t.test('runs the command with its own hostname, DNS and network', { skip }, async (t) => {
  const agent = await attachingAgent(t);
  const script =
    'hostname=$(cat /proc/sys/kernel/hostname); echo $hostname $GREETING $(pwd); ' +
    'cat /etc/resolv.conf /etc/hosts; readlink /proc/self/ns/net; ip -br link; test ! -e /proc/self/fd/3 && echo closed';
  const flags = ['--hostname', 'box', '--env', 'GREETING=hello', '--workdir', '/usr'];
  const { code, stdout, stderr } = await run(agent.socket, ...flags, ...sh(script));
  t.match({ code, stderr }, { code: 0, stderr: '' });
  t.match(
    stdout,
    /^box hello \/usr\nnameserver 127\.0\.0\.11\n(?:search .*\n)?options ndots:0\n127\.0\.0\.1\tlocalhost\n/,
  );
  t.match(stdout, /^10\.0\.1\.5\tbox$/m);
  t.match(stdout, /^lo +(UNKNOWN|UP)/m, 'loopback is up');
  t.match(stdout, agent.namespaces[0] ?? 'none', 'the agent received the namespace of the command');
  t.not(agent.namespaces[0], readlinkSync('/proc/self/ns/net'));
  t.match(stdout, /closed\n$/, 'the gate descriptor is closed');
  t.strictSame(
    agent.calls.map((call) => call.path),
    ['/shoal/v1/attachments', '/shoal/v1/detach'],
  );
  t.match(agent.calls[0]?.body, { network: 'mesh', name: 'box', target: { kind: 'pid' } });
  t.strictSame(agent.calls[1]?.body, { id: 'id-mesh' });
});

t.test('restores the original limit of file descriptors', { skip }, async (t) => {
  const agent = await attachingAgent(t);
  const argv = ['run', '--socket', agent.socket, ...sh('ulimit -Sn; env')];
  // Node raises its soft limit at start; `bin/shoal` is a shell script that records the original limit first.
  const script = 'ulimit -Sn 700; exec bin/shoal "$@"';
  const { stdout } = await execute('sh', ['-c', script, 'sh', ...argv], { cwd: root });
  t.match(stdout, /^700\n/);
  t.notMatch(stdout, /SHOAL_STARTED/);
});

t.test('returns the exit codes of docker run', { skip }, async (t) => {
  const agent = await attachingAgent(t);
  const cases: readonly (readonly [string, readonly string[], number])[] = [
    ['its own', sh('exit 7'), 7],
    ['a signal', sh('kill -TERM $$'), 143],
    ['not found', ['--network', 'mesh', '--', 'shl-no-such-command'], 127],
    ['not executable', ['--network', 'mesh', '--', '/etc/passwd'], 126],
    ['no such folder', ['--network', 'mesh', '--workdir', '/shl-none', '--', 'true'], 126],
    ['no agent', ['--socket', '/nowhere.sock', '--network', 'mesh', '--', 'true'], 125],
  ];
  for (const [name, args, want] of cases)
    t.equal((await run(agent.socket, ...args)).code, want, name);
});

t.test('detaches from all networks if one attachment fails', { skip }, async (t) => {
  const agent = await attachingAgent(t, true);
  const networks = ['--network', 'first', '--network', 'second', '--network', 'third'];
  const { code, stdout, stderr } = await run(agent.socket, ...networks, '--', 'echo', 'started');
  t.match({ code, stdout, stderr }, { code: 125, stdout: '', stderr: 'shoal: no\n' });
  t.strictSame(
    agent.calls.map(
      ({ path, body }) => `${path} ${JSON.stringify(Object.values(body as object)[0])}`,
    ),
    [
      '/shoal/v1/attachments "first"',
      '/shoal/v1/attachments "second"',
      '/shoal/v1/detach "id-first"',
    ],
  );
  t.notOk(existsSync(`/proc/${agent.pids[0]}/ns/net`), 'the sandbox is gone');
});

t.test('forwards each signal once', { skip }, async (t) => {
  const agent = await attachingAgent(t);
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGUSR1', 'SIGHUP'] as const) {
    const name = signal.slice(3);
    const script = `n=0; trap 'n=$((n+1)); echo got $n' ${name}; echo ready; while [ $n = 0 ]; do sleep 0.05; done; sleep 0.2; exit 9`;
    const { child, finished } = startShoal(['run', '--socket', agent.socket, ...sh(script)]);
    let out = '';
    child.stdout?.on('data', (text) => {
      out += text;
    });
    await until('the command runs', CLI_WAIT, () => out.includes('ready'));
    child.kill(signal);
    const { code, stdout } = await finished;
    t.match({ code, stdout }, { code: 9, stdout: 'ready\ngot 1\n' }, signal);
  }
});

t.test('returns 128+n if a forwarded signal ends the command', { skip }, async (t) => {
  const agent = await attachingAgent(t);
  const { child, finished } = startShoal([
    'run',
    '--socket',
    agent.socket,
    ...sh('echo ready; exec sleep 60'),
  ]);
  await new Promise((done) => child.stdout?.once('data', done));
  child.kill('SIGTERM');
  t.equal((await finished).code, exitCodeOfSignal('SIGTERM'));
  t.match(agent.calls.at(-1), { path: '/shoal/v1/detach' });
});

t.test('kills the command when shoal is killed', { skip }, async (t) => {
  const agent = await attachingAgent(t);
  const { child, finished } = startShoal([
    'run',
    '--socket',
    agent.socket,
    ...sh('echo ready; exec sleep 60'),
  ]);
  await new Promise((done) => child.stdout?.once('data', done));
  child.kill('SIGKILL');
  await finished;
  await until(
    'the command has exited',
    CLI_WAIT,
    () => !existsSync(`/proc/${agent.pids[0]}/ns/net`),
  );
  t.pass('gone');
});

t.test('does not start the command after an early signal', { skip }, async (t) => {
  let asked = false;
  const agent = await fakeAgent(t, async () => {
    asked = true;
    await new Promise((done) => setTimeout(done, 300));
    return { status: 201, body: { id: 'x', networkName: 'mesh', name: 'n', addresses: [] } };
  });
  const { child, finished } = startShoal(['run', '--socket', agent.socket, ...sh('echo started')]);
  await until('the agent is asked', CLI_WAIT, () => asked);
  child.kill('SIGTERM');
  const { code, stdout } = await finished;
  t.match({ code, stdout }, { code: 143, stdout: '' });
  t.match(agent.calls.at(-1), { path: '/shoal/v1/detach' }, 'detaches after the signal');
});

t.test('sets the hostname where /proc/sys is read-only', { skip }, async (t) => {
  const { socket } = await attachingAgent(t);
  const readOnly = [
    '--mount',
    'sh',
    '-c',
    'mount --bind -o ro /proc/sys /proc/sys && exec "$@"',
    'sh',
  ];
  const line = ['run', '--socket', socket, '--hostname', 'box', ...sh('uname -n')];
  const finished = await execute('unshare', [...readOnly, ...shoalCommand, ...line]);
  t.same(finished, { stdout: 'box\n', stderr: '' });
});

t.test('writes /etc/hosts with loopback and the own hostname', async (t) => {
  t.equal(
    formatHosts('box', ['10.0.1.5/24', 'fd00::5/64']),
    '127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n10.0.1.5\tbox\nfd00::5\tbox\n',
  );
});
