// `npm run package`: builds the .deb, the tarball and the npm package.
import { createHash } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { ARCHITECTURES, architectureOf } from './package/architectures.mjs';
import { packDeb, packNpm, packTarball } from './package/formats.mjs';
import { addNode, stageArchitecture, stageProgram } from './package/tree.mjs';
import { root, setup } from './setup.mjs';

const USAGE = `Usage: npm run package -- [options]
  --arch x64|arm64      only this architecture, repeatable (default: both)
  --format deb|tar|npm  only this format, repeatable (default: all)
  --node FILE           put this Node program into the .deb and tarball of its architecture, repeatable
  --out FOLDER          default: build/packages`;

/**
 * @param {string} flag
 * @param {string[]} known
 * @param {string[]} given
 */
function choose(flag, known, given = known) {
  const unknown = given.find((name) => !known.includes(name));
  if (unknown !== undefined)
    throw new Error(`${flag} must be one of ${known.join(', ')}, not '${unknown}'`);
  return known.filter((name) => given.includes(name));
}

/** @param {string} work An empty folder. */
async function main(work) {
  const list = /** @type {const} */ ({ type: 'string', multiple: true });
  const { values } = parseArgs({
    options: {
      arch: list,
      format: list,
      node: list,
      out: { type: 'string' },
      help: { type: 'boolean' },
    },
  });
  if (values.help) return console.log(USAGE);
  const names = choose(
    '--arch',
    ARCHITECTURES.map(({ name }) => name),
    values.arch,
  );
  const formats = choose('--format', ['deb', 'tar', 'npm'], values.format);
  const architectures = ARCHITECTURES.filter(({ name }) => names.includes(name));
  const nodes = new Map(values.node?.map((path) => [architectureOf(path, architectures), path]));
  const out = resolve(values.out ?? join(root, 'build/packages'));
  setup();
  process.umask(0o022);
  mkdirSync(out, { recursive: true });

  const program = join(work, 'program');
  const release = { ...(await stageProgram(program)), work, out };
  const files = [];
  for (const architecture of architectures) {
    const layers = [program, stageArchitecture(join(work, architecture.name), architecture)];
    const node = nodes.get(architecture);
    if (node !== undefined) layers.push(addNode(join(work, `node-${architecture.name}`), node));
    const content = { layers, architecture, hasNode: node !== undefined };
    if (formats.includes('deb')) files.push(packDeb(release, content));
    if (formats.includes('tar')) files.push(packTarball(release, content));
  }
  if (formats.includes('npm'))
    files.push(packNpm(release, [program, ...names.map((name) => join(work, name))], names));

  const sums = files.map((name) => {
    const bytes = readFileSync(join(out, name));
    console.log(`${join(out, name)}  ${(bytes.length / 1e6).toFixed(1)} MB`);
    return `${createHash('sha256').update(bytes).digest('hex')}  ${name}\n`;
  });
  writeFileSync(join(out, 'SHA256SUMS'), sums.join(''));
}

const work = mkdtempSync(join(tmpdir(), 'shoal-package-'));
process.on('exit', () => rmSync(work, { recursive: true, force: true }));
await main(work).catch((error) => {
  console.error(`shoal: ${error.message}`);
  process.exit(1);
});
