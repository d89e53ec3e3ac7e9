import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { text as readText } from 'node:stream/consumers';
import t from 'tap';
import { quoteWords } from '../../src/base/shell-words.ts';
import { joinSession, SshConnection } from '../../src/cli/client/ssh.ts';
import {
  destinationArguments,
  formatDestination,
  formatSshLine,
  parseDestination,
  wrapForLoginShell,
} from '../../src/cli/client/ssh-words.ts';
import { CliError } from '../../src/cli/error.ts';
import { fc } from '../support/properties.ts';
import { until } from '../support/until.ts';
import { CLI_WAIT, scratch } from './shoal.ts';
import { cannotRunSshd, setUpSshd } from './sshd.ts';

t.test('destinations become arguments of ssh', async (t) => {
  const cases = {
    a: '-- a',
    ' root@a.example.org\r\n': '-- root@a.example.org',
    'SSH://root@a:2222/': '-p 2222 -- root@a',
    'a:2222': '-p 2222 -- a',
    'ann@corp.example@a': '-- ann@corp.example@a',
    'root@2001:db8::1': '-- root@2001:db8::1',
    'ssh://[fe80::1%eth0]:22': '-p 22 -- fe80::1%eth0',
  };
  for (const [text, want] of Object.entries(cases))
    t.equal(destinationArguments(parseDestination(text)).join(' '), want);
  for (const text of ['', '-V', 'ssh://-V', '-l@a', 'a@-b', 'a b', 'a:0', 'a:65536', '@a', 'a;b'])
    t.throws(() => parseDestination(text), /is not an ssh destination: write HOST/, text);
  t.throws(() => parseDestination('ssh://root:secret@a'), {
    message: 'an ssh destination cannot contain a password: log in with a key',
  });
  const line = formatSshLine(parseDestination('root@a:22'), ['shoal', 'run', 'a b']);
  t.equal(line, `ssh -p 22 root@a 'shoal run '\\''a b'\\'''`);
});

t.test('any text is refused, or is a destination that reads back', async (t) => {
  const parts = fc.constantFrom(...'a 1 - @ : :: [ ] / % $ ssh://'.split(' '), ' ', '\n');
  await fc.assert(
    fc.property(fc.array(parts, { maxLength: 7 }), (words) => {
      try {
        const text = formatDestination(parseDestination(words.join('')));
        return /^[\w[][^\s$/]*$/.test(text) && formatDestination(parseDestination(text)) === text;
      } catch (error) {
        return error instanceof CliError;
      }
    }),
    { seed: 1, numRuns: 5_000 },
  );
  t.pass();
});

t.test('each login shell passes a script on unchanged', async (t) => {
  const words = [
    "it's",
    '\\',
    "\\'",
    '\\\\',
    'a\nb',
    '!!',
    '%s',
    '$HOME `id`',
    '*',
    'é🐟',
    '',
    '"',
  ];
  const line = wrapForLoginShell(`printf '<%s>' ${quoteWords(words)}; cat`);
  const env = { PATH: process.env['PATH'], HOME: scratch(t) };
  for (const shell of ['sh', 'bash', 'zsh', 'fish', 'tcsh']) {
    if (!existsSync(`/bin/${shell}`)) continue;
    const { stdout } = spawnSync(shell, ['-c', line], { env, input: 'input', encoding: 'utf8' });
    t.equal(stdout, `${words.map((word) => `<${word}>`).join('')}input`, shell);
  }
});

t.test('with a real sshd', { skip: cannotRunSshd }, async (t) => {
  const sshd = setUpSshd(t);
  process.env['PATH'] = sshd.PATH;
  const connect = (text: string) => {
    const connection = new SshConnection(parseDestination(text), { mayAsk: false });
    t.teardown(connection.close);
    return connection;
  };

  await t.test('scripts share one login, which ends with the last of them', async (t) => {
    const node = connect('root@node');
    const results = await Promise.all([
      node.run('cat; echo warning >&2; exit 3', { input: 'text' }),
      node.run('echo $#'),
    ]);
    t.strictSame(results, [
      { code: 3, stdout: 'text', stderr: 'warning\n' },
      { code: 0, stdout: '0\n', stderr: '' },
    ]);
    const signal = AbortSignal.abort(new Error('enough'));
    await t.rejects(node.run('cat', { signal }), /enough/);
    const session = await node.start('echo started; cat');
    await new Promise((resolve) => session.stdout.once('data', resolve));
    node.close();
    session.stdin.end();
    t.equal((await session.exit).code, 0);
    t.equal(sshd.logins(), 1);
    await until('logout', CLI_WAIT, () => sshd.connections().length === 0);
  });

  await t.test('a joined session keeps the output that is unread when ssh exits', async (t) => {
    const node = connect('root@node');
    const session = await node.start('head -n1');
    const stream = joinSession(session);
    stream.write('answer\n');
    await once(session.stdin, 'close');
    t.equal(await readText(stream), 'answer\n');
    node.close();
  });

  await t.test('each failure is one sentence', async (t) => {
    const cases = [
      ['stranger', 'unknown-key', /^the host key of stranger is not known: run 'ssh stranger'/],
      ['changed', 'changed-key', /^the host key of changed has changed.* from \S+known:2$/],
      ['closed', 'refused', /^closed refused the login: /],
      ['127.0.0.1:1', 'unreachable', /^cannot reach 127.0.0.1:1 by ssh \(Connection refused\): /],
    ] as const;
    for (const [host, failure, message] of cases)
      await t.rejects(connect(host).run('true'), { detail: { failure }, message }, host);
    await t.rejects(connect('node').run('exit 255'), {
      message: /^the ssh connection to node ended/,
    });
    process.env['PATH'] = sshd.folder;
    await t.rejects(connect('node').run('true'), /cannot run ssh \(ENOENT\): install/);
  });
});
