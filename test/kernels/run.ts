// `npm run test:kernels`: runs the data path's tests on Debian's kernels under qemu, each file in a guest of its own.
import { rmSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { testFilesOf } from '../../scripts/suites.mjs';
import { runTests } from '../../scripts/tap.mjs';
import { makeTempDir } from '../support/cleanup/index.ts';
import { findProgram } from '../support/prerequisites.ts';
import { consoleFile, inGuest, KERNELS_CACHE } from './machine.ts';
import { fetchKernel } from './packages.ts';
import { PLATFORMS } from './platforms.ts';

const USAGE = `npm run test:kernels -- [--arch ${[...PLATFORMS.keys()].join('|')}] [--kernel SERIES|PACKAGE] [--grep PATTERN] [--jobs N] [FILE or FOLDER…]`;
/** One file may take this long. */
const TIMEOUT_SECONDS = 3600;

function checkHost(tools: Readonly<Record<string, string>>): void {
  if (process.arch !== 'x64' || !findProgram('apt-get'))
    throw new Error('the guests need the programs of this host: run it on Debian 12 for amd64');
  const missing = Object.entries(tools).flatMap(([tool, name]) =>
    findProgram(tool) ? [] : [name],
  );
  if (missing.length > 0)
    throw new Error(`programs are missing: run 'apt-get install ${missing.join(' ')}'`);
}

async function prepare(scratch: string) {
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        arch: { type: 'string', default: 'x64' },
        kernel: { type: 'string', multiple: true },
        grep: { type: 'string', short: 'g', multiple: true },
        jobs: { type: 'string', short: 'j', default: '1' },
      },
    });
    if (!/^[1-9]\d*$/.test(values.jobs)) throw new Error('--jobs takes a whole number');
    const platform = PLATFORMS.get(values.arch);
    if (platform === undefined) throw new Error(`unknown architecture ${values.arch}`);
    const files = (positionals.length > 0 ? positionals : platform.files).flatMap(testFilesOf);
    checkHost(platform.tools);
    const { apt, board } = await platform.prepare(KERNELS_CACHE, scratch);
    const { series } = platform;
    const kernels = (values.kernel ?? Object.keys(series)).map((wanted) =>
      fetchKernel(wanted, { apt, series }, KERNELS_CACHE),
    );
    return { files, board, kernels, grep: values.grep, jobs: Number(values.jobs) };
  } catch (error) {
    process.stderr.write(`${(error as Error).message.trimEnd()}\nusage: ${USAGE}\n`);
    process.exit(2);
  }
}

const scratch = makeTempDir('shoal-kernels-');
const { files, board, kernels, grep, jobs } = await prepare(scratch);
for (const kernel of kernels) {
  rmSync(consoleFile(kernel), { force: true });
  process.stdout.write(`Linux ${kernel.release} writes its console to ${consoleFile(kernel)}\n`);
}
process.exitCode = await runTests(files, {
  jobs,
  timeoutSeconds: TIMEOUT_SECONDS,
  ...(grep && { env: { TAP_GREP: grep.join('\n') } }),
  machines: kernels.map((kernel) => ({
    name: kernel.release,
    wrap: ([, ...args], env) => inGuest({ board, kernel }, args, env, scratch),
  })),
});
