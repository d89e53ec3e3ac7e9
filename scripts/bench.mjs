// `npm run bench` runs a benchmark with the Node that releases ship and with current peers, if they are installed.
// `npm run bench:tools` installs them.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { delimiter, join } from 'node:path';
import { root, setup } from './setup.mjs';
import { toolFolder } from './tool-paths.mjs';
import { installTool, TOOLS } from './tools.mjs';

/** conda-forge's etcd is older than Debian 12's, and Debian 12's wireguard-go has no offloads. */
const PEERS = { conda: [], unstable: ['etcd-server', 'wireguard-go'] };
const NAMES = ['docker-current', 'bench-peers'];

function install() {
  try {
    for (const name of NAMES) installTool(name, TOOLS[name] ?? PEERS);
  } catch (error) {
    const { message } = /** @type {Error} */ (error);
    process.stderr.write(
      `bench: ${message.trimEnd()}\nRun this as root, on Debian 12 with micromamba.\n`,
    );
    process.exitCode = 1;
  }
}

/** @param {string[]} args */
async function runBench(args) {
  await setup('all');
  const wanted = process.env['SHOAL_BENCH_SYSTEM_TOOLS'] === '1' ? [] : NAMES;
  const missing = wanted.filter((name) => toolFolder(name) === undefined);
  if (missing.length > 0)
    process.stderr.write(
      `bench: using this machine's programs instead of ${missing.join(', ')}: run 'npm run bench:tools'\n`,
    );
  const found = wanted.filter((name) => !missing.includes(name));
  const binOf = (/** @type {string} */ name) => `${toolFolder(name)}/bin`;
  const PATH = [...found.map(binOf), process.env['PATH']].join(delimiter);
  const child = spawn(process.execPath, [join(root, 'dist/main.js'), 'bench', ...args], {
    env: { ...process.env, PATH },
    stdio: 'inherit',
  });
  // The terminal sends Ctrl-C to the child too, which then cleans up.
  process.on('SIGINT', () => {});
  process.on('SIGTERM', () => child.kill('SIGTERM'));
  const [code] = await once(child, 'exit');
  process.exitCode = code ?? 1;
}

const args = process.argv.slice(2);
if (args[0] === '--install') install();
else await runBench(args);
