// `npm run release`: writes all files of a release into one folder, which any web server can serve.
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  appendFileSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { ARCHITECTURES, architectureOf } from './package/architectures.mjs';
import { put } from './package/files.mjs';
import { downloadNode, NODE_MAJOR } from './package/node.mjs';
import { hasCompiler } from './package/tree.mjs';
import { root } from './setup.mjs';

const USAGE = `Usage: npm run release -- [options]
  --url ADDRESS     the folder will be served there, so install.sh needs no argument
  --arch x64|arm64  only this architecture (default: both)
  --node FILE       the Node for its architecture, repeatable (default: the newest Node ${NODE_MAJOR} of nodejs.org)
  --out FOLDER      an empty folder (default: build/release, which is emptied)`;

/** @param {string} work An empty folder. */
async function main(work) {
  const text = /** @type {const} */ ({ type: 'string' });
  const { values } = parseArgs({
    options: {
      url: text,
      arch: text,
      node: { ...text, multiple: true },
      out: text,
      help: { type: 'boolean' },
    },
  });
  if (values.help) return console.log(USAGE);
  const { url = '', arch } = values;
  if (!/^(https?:\/\/[^\s']+)?$/.test(url))
    throw new Error(`--url must be an address of http or https, not '${url}'`);
  const architectures = ARCHITECTURES.filter(({ name }) => name === (arch ?? name));
  if (architectures.length === 0) throw new Error(`--arch must be x64 or arm64, not '${arch}'`);
  const out = resolve(values.out ?? join(root, 'build/release'));
  if (values.out !== undefined && existsSync(out) && readdirSync(out).length > 0)
    throw new Error(`${out} is not empty: give --out a new folder`);
  const lacking = architectures.find((one) => !hasCompiler(one));
  if (lacking !== undefined)
    throw new Error(
      `no compiler for ${lacking.name}: build on Linux with g++-${lacking.triplet.replace('_', '-')}, or give --arch`,
    );

  const given = new Map(values.node?.map((path) => [architectureOf(path, architectures), path]));
  const flags = ['--out', out];
  for (const one of architectures)
    flags.push('--arch', one.name, '--node', given.get(one) ?? (await downloadNode(one, work)));
  rmSync(out, { recursive: true, force: true });
  const script = join(root, 'scripts/package.mjs');
  if (spawnSync(process.execPath, [script, ...flags], { stdio: 'inherit' }).status !== 0)
    process.exit(1);

  const installer = readFileSync(join(root, 'install.sh'), 'utf8').replace(
    /^published=$/m,
    () => `published='${url}'`,
  );
  put(join(out, 'install.sh'), installer, 0o755);
  const sum = createHash('sha256').update(installer).digest('hex');
  appendFileSync(join(out, 'SHA256SUMS'), `${sum}  install.sh\n`);
  console.log(`${join(out, 'install.sh')}\n${join(out, 'SHA256SUMS')}`);
}

const work = mkdtempSync(join(tmpdir(), 'shoal-release-'));
process.on('exit', () => rmSync(work, { recursive: true, force: true }));
await main(work).catch((error) => {
  console.error(`shoal: ${error.message}`);
  process.exit(1);
});
