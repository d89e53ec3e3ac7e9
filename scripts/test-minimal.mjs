// `npm run test:minimal`: runs `npm test` on a Debian that has only the README's prerequisites.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { runInMinimalDebian } from './minimal-debian.mjs';
import { setup } from './setup.mjs';
import { SHORT_LABS } from './suites.mjs';
import { addToTally, readTally } from './tally.mjs';

const USAGE = 'npm run test:minimal -- [--as root|user] [--jobs N] [FILE or DIRECTORY…]';
const ACCOUNTS = /** @type {const} */ (['root', 'user']);
/** A path inside the minimal system. */
const TALLY = '/var/tmp/tally';

function readArguments() {
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: { as: { type: 'string' }, jobs: { type: 'string', short: 'j' } },
    });
    const accounts = ACCOUNTS.filter((account) => account === (values.as ?? account));
    if (accounts.length === 0) throw new Error('--as takes root or user');
    if (process.getuid?.() !== 0) throw new Error('run the command as root, also with --as user');
    return { accounts, flags: values.jobs ? ['--jobs', values.jobs] : [], files: positionals };
  } catch (error) {
    process.stderr.write(`${/** @type {Error} */ (error).message}\nusage: ${USAGE}\n`);
    process.exit(2);
  }
}

const { accounts, flags, files } = readArguments();
const labs = Object.values(SHORT_LABS).filter((lab) => files.length === 0 || files.includes(lab));

/**
 * A run that skips everything exits with 0 too. So root must run each short lab, and a user must be told why it did not run.
 *
 * @param {'root' | 'user'} account
 * @param {string} tallyFile
 */
function checkLabs(account, tallyFile) {
  const { results } = readTally(tallyFile);
  for (const lab of labs) {
    const { passed = 0, skipped = [] } = results.find(({ name }) => name === lab) ?? {};
    if (account === 'root' && passed === 0) throw new Error(`${lab} did not run`);
    if (account === 'user' && !skipped.some((line) => line.includes('needs root')))
      throw new Error(`${lab} did not report that it needs root`);
  }
}

await setup('tools');
for (const account of accounts) {
  process.stdout.write(`== npm test on a minimal Debian, as ${account}\n`);
  const directory = mkdtempSync(join(tmpdir(), 'shoal-minimal-'));
  try {
    const argv = ['env', `SHOAL_TEST_TALLY=${TALLY}`, 'npm', 'test', '--', ...flags, ...files];
    if (!(await runInMinimalDebian(directory, account, argv))) throw new Error('npm test failed');
    checkLabs(account, join(directory, TALLY));
  } catch (error) {
    process.stderr.write(`as ${account}: ${/** @type {Error} */ (error).message}\n`);
    process.exitCode = 1;
    break;
  } finally {
    addToTally(readTally(join(directory, TALLY)).items);
    rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
  }
}
