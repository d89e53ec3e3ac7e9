import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { builtProgram } from '../../src/base/io/package-root.ts';
import { ALL_PAIRS } from '../chaos/life/plan.ts';
import { POSTGRES } from '../chaos/life/sources.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { scratch } from './support/lab.ts';
import { cannotRunNewcomer } from './support/newcomer.ts';
import { run } from './support/process.ts';

const skip =
  cannotRunNewcomer ||
  skipUnless('lab', 'cc', 'docker-registry', 'nft', 'tcpdump') ||
  (!POSTGRES && 'needs PostgreSQL');

interface Report {
  readonly text: string;
  readonly pairs: readonly string[];
}

t.test('wrong flags are refused before any host boots', async (t) => {
  const folder = scratch(t);
  const notes = join(folder, 'notes');
  writeFileSync(notes, 'my notes');
  for (const flags of [
    ['--covered', folder],
    ['--covered', join(folder, 'none/pairs')],
    ['--covered', notes],
    ['--logs', notes],
    ['--seed', '1.5'],
    ['--seed', '5-2'],
    ['--steps', ''],
  ]) {
    const argv = [process.execPath, builtProgram('test/chaos/chaos.js'), 'life', ...flags];
    t.match(await run(argv), { code: 2, stderr: new RegExp(`^chaos: ${flags[0]} .*\\n$`) });
  }
  t.equal(readFileSync(notes, 'utf8'), 'my notes');
});

t.test('a short soak run violates no invariant', { skip, timeout: 840_000 }, async (t) => {
  // Without this a run begins with an upgrade, which other labs test.
  const covered = join(scratch(t), 'pairs.txt');
  const upgrades = ALL_PAIRS.filter((pair) => pair.startsWith('upgrade+'));
  writeFileSync(covered, `${upgrades.join('\n')}\n`);
  const flags = ['--seed', '10', '--minutes', '0.6', '--shrink-minutes', '0', '--covered', covered];
  const argv = [process.execPath, builtProgram('test/chaos/chaos.js'), 'life', ...flags, '--json'];
  const { code, stdout, stderr } = await run(argv, { timeoutMs: 780_000 });
  const [report] = JSON.parse(stdout || '[]') as Report[];
  t.equal(code, 0, report?.text ?? stderr);
  t.ok(report?.pairs.length, 'faults have met operations');
});
