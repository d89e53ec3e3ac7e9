import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { readBashLine } from '../../src/cli/completion/bash-words.ts';
import { expectedAt } from '../../src/cli/completion/candidates.ts';
import { installCompletion, uninstallCompletion } from '../../src/cli/completion/scripts.ts';
import { makeProgram } from '../../src/commands.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { fc } from '../support/properties.ts';
import { until } from '../support/until.ts';
import { CLI_WAIT, fakeAgent, scratch, shoalCommand, startRunner } from './shoal.ts';

/** A label can give a stack any name. */
const ODD = `odd $(touch ran) \`touch ran\` 'a' "b" c:d=e !f \\ *;`;

function agent(t: Test) {
  const stackOf = (name: string) => ({ 'com.docker.stack.namespace': name });
  const services = [
    { Spec: { Name: 'web', Labels: stackOf(ODD) } },
    { Spec: { Name: 'db', Labels: stackOf('evil\n\x1b[2J') } },
  ];
  const answers: Record<string, unknown> = {
    '/services': services,
    '/services/web': { ID: 's', Spec: { Name: 'web' } },
    '/tasks': [{ ID: 't', Slot: 2, Status: { State: 'running' } }],
    '/nodes': [],
    '/networks': [{ Name: 'mesh' }],
    '/secrets': [{ Spec: { Name: 'pass' } }],
    '/shoal/v1/nodes': [{ hostname: 'node1' }, { hostname: '--socket=x' }],
  };
  return fakeAgent(t, ({ path }) => ({ status: 200, body: answers[path.split('?')[0] ?? ''] }));
}

t.test('completes commands, flags, values and names', async (t) => {
  const shoal = startRunner(t, (await agent(t)).socket);
  const silent = await fakeAgent(t, () => new Promise(() => {}));
  for (const [line, wanted] of [
    ['sec', ['secret']],
    ['help service l', ['ls', 'logs']],
    ['service ls --fo', ['--format']],
    ['agent --socket-g', ['--socket-group']],
    ['service remove db ', ['web', 'db']],
    ['service scale w', ['web=']],
    ['service update --secret-rm ', ['pass']],
    ['service update --image x ', ['web', 'db']],
    ['service update web ', []],
    ['service create --network=m', ['--network=mesh']],
    ['service create --update-order st', ['stop-first', 'start-first']],
    ['service create host ls --na', 'files'],
    ['node update --availability d', ['drain']],
    ['node rm ', ['node1']],
    ['lab kill ', []],
    ['lab up --nodes ', []],
    ['doctor --nodes a,', ['a,node1']],
    ['doctor --nodes=a,n', ['--nodes=a,node1']],
    ['service exec w', ['web']],
    ['service exec web.', ['web.2']],
    ['port-forward web.', ['web.2']],
    ['service ls --filter ', ['id=', 'label=', 'mode=', 'name=']],
    ['node ls --filter=role=m', ['--filter=role=manager']],
    ['service ps -f node=', ['node=node1']],
    ['top ', ['services', 'tasks', 'nodes', 'requests']],
    ['stack rm ', [ODD]],
    ['swarm join-token ', ['worker', 'manager', 'untrusted']],
    ['completion z', ['zsh']],
    ['secret create ', []],
    ['secret create name ', 'files'],
    ['agent --config ', 'files'],
    ['config rm ', []],
    ['service rm --socket /nowhere ', []],
    [`service rm --socket=${silent.socket} `, []],
  ] as const) {
    const { code, stdout, stderr } = await shoal(['__complete', 'fish', ...line.split(' ')]);
    const [kind, ...lines] = stdout.trimEnd().split('\n');
    const found = kind === 'words' ? lines.map((text) => text.split('\t')[0]) : kind;
    t.strictSame([code, stderr, found], [0, '', wanted], line);
  }
});

t.test('completes a command that is added later', async (t) => {
  const program = await makeProgram([]);
  program.command('new').argument('<service[.slot]>').option('--node <name>');
  t.equal(expectedAt(program, ['new'], '').objects?.kind, 'service');
  t.equal(expectedAt(program, ['new', '--node'], '').objects?.kind, 'node');
});

t.test('any line of bash is read without an error', async (t) => {
  const text = fc.string({ unit: fc.constantFrom(...'a =:\'"\\$#\n') });
  await fc.assert(
    fc.property(text, text, (start, word) => {
      readBashLine(`shoal ${start}${word}`, word)?.insertion(ODD);
    }),
    { numRuns: fuzzRuns(1000) },
  );
  t.strictSame(readBashLine('shoal a\\ b "c d', 'c d')?.words, ['a b', 'c d']);
});

t.test('installs and removes only its own scripts', async (t) => {
  const root = scratch(t);
  const foreign = join(root, 'etc/fish/completions/shoal.fish');
  mkdirSync(join(foreign, '..'), { recursive: true });
  writeFileSync(foreign, 'mine');
  installCompletion(root);
  t.match(
    readFileSync(join(root, 'usr/local/share/zsh/site-functions/_shoal'), 'utf8'),
    /^#compdef shoal\n/,
  );
  uninstallCompletion(root);
  const files = readdirSync(root, { recursive: true, encoding: 'utf8' });
  t.strictSame(
    files.filter((path) => path.includes('shoal')),
    ['etc/fish/completions/shoal.fish'],
  );
  t.equal(readFileSync(foreign, 'utf8'), 'mine');
});

/** Each shell starts without the user's files, and then finds the script where `shoal install` has put it. */
const SHELLS = {
  bash: ['bash --norc', '. usr/local/share/bash-completion/completions/shoal'],
  zsh: [
    'zsh -f',
    'fpath=($PWD/usr/local/share/zsh/site-functions $fpath); autoload compinit; compinit -uD',
  ],
  fish: ['fish', 'set fish_autosuggestion_enabled 0'],
} as const;

/** The user types each text and presses Enter; the shell must then pass these arguments. */
const TYPED = [
  ['serv\tscal\twe\t3', ['service', 'scale', 'web=3']],
  ['stack ps od\t', ['stack', 'ps', ODD]],
  ["stack ps 'od\t", ['stack', 'ps', ODD]],
  ['stack ps "od\t', ['stack', 'ps', ODD]],
  ['run --network=m\t', ['run', '--network=mesh']],
  ['node ls -f ro\tw\t', ['node', 'ls', '-f', 'role=worker']],
  ['doctor --nodes a,n\t', ['doctor', '--nodes', 'a,node1']],
  ['service exec web.\t', ['service', 'exec', 'web.2']],
  ['stack deploy -c comp\t', ['stack', 'deploy', '-c', 'compose.yml']],
  ['node rm --socket /nowhere c\t', ['node', 'rm', '--socket', '/nowhere', 'c']],
] as const;

for (const [name, [start, load]] of Object.entries(SHELLS))
  t.test(
    `${name} completes on a terminal`,
    { skip: skipUnless('lab', name, 'script') },
    async (t) => {
      const home = scratch(t);
      installCompletion(home);
      writeFileSync(join(home, 'compose.yml'), '');
      // This `shoal` completes as the real one, and only records other command lines.
      const recorder = `#!/bin/sh
[ "$1" = __complete ] && exec ${shoalCommand.join(' ')} "$@"
printf '%s\\n' "$@" END >>${home}/lines`;
      writeFileSync(join(home, 'shoal'), recorder, { mode: 0o755 });
      writeFileSync(join(home, 'lines'), '');
      // With this folder, fish does not start a job that reads all man pages.
      mkdirSync(join(home, '.local/share/fish/generated_completions'), { recursive: true });
      const env = {
        HOME: home,
        PATH: `${home}:${process.env['PATH']}`,
        TERM: 'vt100',
        XDG_CONFIG_HOME: join(home, 'etc'),
        SHOAL_SOCKET: (await agent(t)).socket,
      };
      const terminal = spawn('script', ['-qc', start, '/dev/null'], { cwd: home, env });
      t.teardown(() => terminal.kill('SIGKILL'));
      let screen = '';
      terminal.stdout.on('data', (bytes) => {
        screen += bytes;
      });
      const lines = () => readFileSync(join(home, 'lines'), 'utf8').split('\nEND\n').slice(0, -1);
      const enter = async (text: string) => {
        const count = lines().length;
        terminal.stdin.write(`${text}\n`);
        await until(`${name} runs ${text}`, CLI_WAIT, () => lines().length > count);
        return lines().at(-1)?.split('\n');
      };
      await enter(`${load}; shoal ready`);
      for (const [text, wanted] of TYPED) t.strictSame(await enter(`shoal ${text}`), wanted, text);
      if (name === 'bash') {
        await enter(`enable -n mapfile readarray compopt; ${load}; shoal ready`);
        for (const [text, wanted] of [TYPED[5], TYPED[8]])
          t.strictSame(
            await enter(`shoal ${text}`),
            wanted,
            `with the builtins of bash 3.2: ${text}`,
          );
      }
      t.notOk(existsSync(join(home, 'ran')), 'no name was executed');
      t.notMatch(screen, /no agent/);
      // The shell writes its history when it ends.
      terminal.stdin.write('exit\n');
      await once(terminal, 'exit');
    },
  );
