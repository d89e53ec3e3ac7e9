// `npm run test:kernels`: runs the data path's tests on Debian's kernels under qemu, each file in a guest of its own.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
// biome-ignore lint/correctness/useImportExtensions: The file is not compiled from TypeScript.
import { root } from '../../scripts/setup.mjs';
// biome-ignore lint/correctness/useImportExtensions: The file is not compiled from TypeScript.
import { testFilesOf } from '../../scripts/suites.mjs';
// biome-ignore lint/correctness/useImportExtensions: The file is not compiled from TypeScript.
import { runTests } from '../../scripts/tap.mjs';
import { hasTool } from '../e2e/support/process.js';
import { consoleFile, inGuest } from './machine.js';
import { fetchKernel, SERIES } from './packages.js';

const USAGE = `npm run test:kernels -- [--kernel ${SERIES.join('|')}|PACKAGE] [--grep PATTERN] [FILE or FOLDER…]`;
const CACHE = join(root, '.shoal/kernels');
const FILES = [
  'test/dataplane/kernel/conformance.test.ts',
  'test/dataplane/kernel/policy.test.ts',
  'test/dataplane/services/kernel/flows.test.ts',
  'test/kernels/traffic.ts',
];
/** One file may take this long. */
const TIMEOUT_SECONDS = 3600;
/** The Debian package of each program that the host or a guest runs. */
const TOOLS = {
  'qemu-system-x86_64': 'qemu-system-x86',
  busybox: 'busybox-static',
  ethtool: 'ethtool',
  ip: 'iproute2',
  nft: 'nftables',
  ping: 'iputils-ping',
  sysctl: 'procps',
  wg: 'wireguard-tools',
};

function checkHost(): void {
  if (process.arch !== 'x64' || !hasTool('apt-get'))
    throw new Error('the guests use the programs of this host: run it on Debian 12 for amd64');
  const missing = Object.entries(TOOLS).flatMap(([tool, name]) => (hasTool(tool) ? [] : [name]));
  if (missing.length > 0)
    throw new Error(`programs are missing: run 'apt-get install ${missing.join(' ')}'`);
}

function prepare() {
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        kernel: { type: 'string', multiple: true, default: SERIES },
        grep: { type: 'string', short: 'g', multiple: true },
      },
    });
    const files = (positionals.length > 0 ? positionals : FILES).flatMap(testFilesOf);
    checkHost();
    const kernels = values.kernel.map((wanted) => fetchKernel(wanted, CACHE));
    return { files, kernels, grep: values.grep };
  } catch (error) {
    process.stderr.write(`${(error as Error).message.trimEnd()}\nusage: ${USAGE}\n`);
    process.exit(2);
  }
}

const { files, kernels, grep } = prepare();
const scratch = mkdtempSync(join(tmpdir(), 'shoal-kernels-'));
process.on('exit', () => rmSync(scratch, { recursive: true, force: true }));
for (const kernel of kernels) {
  rmSync(consoleFile(kernel), { force: true });
  process.stdout.write(`Linux ${kernel.release} writes its console to ${consoleFile(kernel)}\n`);
}
process.exitCode = await runTests(files, {
  jobs: 1,
  timeoutSeconds: TIMEOUT_SECONDS,
  ...(grep && { env: { TAP_GREP: grep.join('\n') } }),
  machines: kernels.map((kernel) => ({
    name: kernel.release,
    wrap: (command, env) => inGuest(kernel, command, env, scratch),
  })),
});
