import { readFileSync } from 'node:fs';
import type { Command } from 'commander';
import t from 'tap';
import { manPage } from '../../scripts/package/manual.mjs';
import { pathOf, ShoalCommand } from '../../src/cli/command-tree.ts';
import { SUMMARY } from '../../src/cli/help.ts';
import { makeProgram } from '../../src/commands.ts';
import { startRunner } from './shoal.ts';

const program = await makeProgram(['help', 'agent']);
const allBelow = (command: Command): Command[] =>
  command.commands.flatMap((one) => [one, ...allBelow(one)]);

t.test('help has groups, and agrees with the man page and the package', async (t) => {
  const ungrouped = program.commands.filter((command) => !command.helpGroup());
  t.strictSame(ungrouped.map(pathOf), ['shoal version'], 'src/cli/help.ts names every command');
  t.equal(JSON.parse(readFileSync('package.json', 'utf8')).description, SUMMARY);
  const page = manPage(program, '1').replaceAll('\\-', '-');
  for (const text of [SUMMARY, '.SH WATCH THE SWARM', '  shoal doctor  '])
    t.ok(page.includes(text), text);
  t.strictSame(
    allBelow(program)
      .map(pathOf)
      .filter((path) => !page.includes(`.SS ${path} `)),
    [],
  );
});

t.test('advises commands that exist', async (t) => {
  const shoal = startRunner(t, '/nowhere');
  for (const [line, advice] of [
    ['logs web', "did you mean 'shoal service logs' or 'shoal stack logs'?"],
    ['logs --help', "did you mean 'shoal service logs' or 'shoal stack logs'?"],
    ['help logs', "did you mean 'shoal service logs' or 'shoal stack logs'?"],
    ['ps', "did you mean 'shoal service ps' or 'shoal stack ps' or 'shoal node ps'?"],
    ['ls node', "did you mean 'shoal node ls'?"],
    ['services', "did you mean 'shoal service'?"],
    ['stauts', "did you mean 'shoal status'?"],
    ['info', "did you mean 'shoal status'?"],
    ['secret delete x', "did you mean 'shoal secret rm'?"],
    ['swarm status', "did you mean 'shoal status'?"],
    ['service web', "see 'shoal service --help'"],
    ['service rm web --nope', "see 'shoal service rm --help'"],
    ['service ls --quiet=maybe', "see 'shoal service ls --help'"],
  ] as const) {
    const { code, stdout, stderr } = await shoal(line.split(' '));
    t.strictSame([code, stdout, stderr.slice(-advice.length - 1)], [2, '', `${advice}\n`], line);
  }
  t.match((await shoal(['help', 'service', 'ls'])).stdout, /^Usage: shoal service ls/);
  t.match((await shoal(['help'])).stdout, /^Watch the swarm:\n {2}status/m);
});

t.test('takes true and false for flags without a value, but not in a command', async (t) => {
  const command = new ShoalCommand().enablePositionalOptions().command('x').passThroughOptions();
  command
    .argument('[words...]')
    .option('--a')
    .option('--no-b')
    .option('--c')
    .option('--text <text>');
  command.parent?.parse('x --a=false --text --c=true --no-b=1 sh --c=true'.split(' '), {
    from: 'user',
  });
  t.strictSame(command.opts(), { a: false, b: false, text: '--c=true' });
  t.strictSame(command.args, ['sh', '--c=true']);
});

t.test('each command is loaded without those of other modules', async (t) => {
  for (const name of program.commands.map((command) => command.name())) {
    if (name === 'version') continue;
    const names = (await makeProgram([name])).commands.map((one) => one.name());
    t.ok(names.includes(name) && names.length < program.commands.length / 2, name);
  }
});
