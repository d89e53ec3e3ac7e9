import { spawnSync } from 'node:child_process';
import {
  chmodSync,
  chownSync,
  copyFileSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { FLUSH_CACHE_EVENT, STARTED_EVENT } from '../../src/base/io/memory-settings.ts';
import { builtProgram } from '../../src/base/io/package-root.ts';
import { scratch } from '../cli/shoal.ts';
import { skipUnless } from '../support/prerequisites.ts';

const NODE = Number.parseInt(process.versions.node, 10);
const NOBODY = 65534;
const skip = skipUnless('root');

/** Returns a folder with the built launcher, beside a bundle that prints a text. */
function makeProgram(t: Test, builtLauncher = 'run-cli.js') {
  const folder = scratch(t);
  const [launcher, bundle] = [join(folder, 'x.js'), join(folder, 'x.cjs')];
  const cache = join(folder, `x.ls-${NODE}-0.cache`);
  writeFileSync(join(folder, 'package.json'), '{"type": "module"}');
  copyFileSync(builtProgram(builtLauncher), launcher);
  const build = (text: string) => {
    const body = `process.stdout.write('${text}'); process.exitCode = Number(process.argv[3]);`;
    writeFileSync(bundle, `(function () { ${body} })`);
    // Archives and reproducible packages give all versions of a file the same time.
    utimesSync(bundle, 0, 0);
  };
  build('one');
  const run = (word = 'ls', code = 0) => {
    const argv = [launcher, word, String(code)];
    const { stdout, stderr, status } = spawnSync(process.execPath, argv, { encoding: 'utf8' });
    return status === code ? stdout + stderr : `exit ${status}: ${stderr}`;
  };
  /** A run that has not used the cache starts its count again. */
  const countRuns = () => readFileSync(cache)[4];
  return { folder, cache, build, run, countRuns };
}

t.test('the first runs add to the cache, and later ones write nothing', async (t) => {
  const { cache, run, countRuns } = makeProgram(t);
  for (let runs = 1; runs <= 16; runs++) t.strictSame([run(), countRuns()], ['one', runs]);
  const { ctimeMs } = statSync(cache);
  t.strictSame([run(), statSync(cache).ctimeMs], ['one', ctimeMs]);
});

t.test('a new bundle of the same length and time does not run the old code', async (t) => {
  const { build, run, countRuns } = makeProgram(t);
  run();
  build('two');
  t.strictSame([run(), countRuns()], ['two', 1]);
});

t.test('a process that lasts stops writing once it adds nothing', async (t) => {
  const { folder, cache, run, countRuns } = makeProgram(t);
  // Only the second run lasts, until after the write that is due at 6 s.
  const program = `(function (require) {
    setTimeout(() => {}, require('fs').existsSync('${cache}') ? 6500 : 0);
  })`;
  writeFileSync(join(folder, 'x.cjs'), program);
  t.strictSame([run(), countRuns()], ['', 1]);
  t.strictSame([run(), countRuns()], ['', 16]);
});

t.test("a node's process stops writing once it adds nothing, however short it is", async (t) => {
  const { run, countRuns } = makeProgram(t, 'shoal-proxy.js');
  for (const runs of [1, 16]) t.strictSame([run(), countRuns()], ['one', runs]);
});

t.test('only an agent that has joined a swarm completes its cache', async (t) => {
  const { folder, cache, run, countRuns } = makeProgram(t, 'run-agent.js');
  const program = `(function (require) {
    function join() { process.emit('${STARTED_EVENT}', 'compiled by the join'); }
    if (require('fs').existsSync('${folder}/joins')) join();
  })`;
  writeFileSync(join(folder, 'x.cjs'), program);
  const hasJoinCode = () => readFileSync(cache).includes('compiled by the join');
  t.strictSame([run(), countRuns(), hasJoinCode()], ['', 0, false]);
  const { ctimeMs } = statSync(cache);
  t.strictSame([run(), statSync(cache).ctimeMs], ['', ctimeMs], 'a second run writes nothing');
  writeFileSync(join(folder, 'joins'), '');
  for (const runs of [1, 16]) t.strictSame([run(), countRuns(), hasJoinCode()], ['', runs, true]);
});

t.test(
  'a process that takes over traffic creates its cache before, and completes it at its exit',
  async (t) => {
    const { folder, cache, run, countRuns } = makeProgram(t, 'shoal-proxy.js');
    const program = `(function (require) {
    process.emit('${FLUSH_CACHE_EVENT}');
    process.stdout.write(String(require('fs').readFileSync('${cache}')[4]));
  })`;
    writeFileSync(join(folder, 'x.cjs'), program);
    t.strictSame([run(), countRuns()], ['0', 1]);
    t.equal(run(), '1', 'an existing cache is not rewritten');
  },
);

t.test('a damaged cache is replaced', async (t) => {
  const { cache, run, countRuns } = makeProgram(t);
  run();
  for (const damage of [
    (text: string) => text.replace('one', 'two'),
    (text: string) => text.slice(0, -8),
    () => '',
  ]) {
    writeFileSync(cache, damage(readFileSync(cache, 'latin1')), 'latin1');
    t.strictSame([run(), countRuns()], ['one', 1]);
  }
});

t.test('a cache that another user could have written is not used', { skip }, async (t) => {
  const { cache, run, countRuns } = makeProgram(t);
  run();
  chownSync(cache, NOBODY, NOBODY);
  t.strictSame([run(), countRuns()], ['one', 1]);
  chmodSync(cache, 0o664);
  t.strictSame([run(), countRuns()], ['one', 1]);
});

t.test('the program runs if its cache cannot be written', async (t) => {
  const { cache, run } = makeProgram(t);
  mkdirSync(join(cache, 'full'), { recursive: true });
  t.equal(run(), 'one');
});

t.test('a failed command leaves no file, and an argument is no path', async (t) => {
  const { folder, run } = makeProgram(t);
  t.strictSame([run('typo', 2), run('../a')], ['one', 'one']);
  t.strictSame(readdirSync(folder).sort(), ['package.json', `x.-${NODE}-0.cache`, 'x.cjs', 'x.js']);
});

t.test('a bundle may have any character', async (t) => {
  const { build, run } = makeProgram(t);
  build('µ…');
  t.strictSame([run(), run()], ['µ…', 'µ…']);
});
