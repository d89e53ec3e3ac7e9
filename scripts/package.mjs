// `npm run package`: builds the .deb, the tarball and the npm package.
import { createHash } from 'node:crypto';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { ARCHITECTURES, architectureOf } from './package/architectures.mjs';
import { packDeb, packNpm, packTarball } from './package/formats.mjs';
import { readNeeds } from './package/libraries.mjs';
import { addNode, addReferences, stageArchitecture, stageProgram } from './package/tree.mjs';
import { root, setup } from './setup.mjs';

const USAGE = `Usage: npm run package -- [options]
  --arch x64|arm64      only this architecture, repeatable (default: this machine's, and those of --node)
  --format deb|tar|npm  only this format, repeatable (default: all)
  --node FILE           put this Node program into the .deb and tarball of its architecture, repeatable
                        (default: the .deb gets the Node that runs this command, the tarball none)
  --no-node             build the plain .deb, which depends on the distribution's nodejs
  --out FOLDER          default: build/packages, from which earlier packages are deleted`;
const NODE_REMEDY =
  'unpack a Linux build from https://nodejs.org/dist/ and add --node FOLDER/bin/node, or add --no-node for a package that depends on nodejs';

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

/**
 * The Node for a package: the given one, else the one that runs this script.
 *
 * @param {import('./package/architectures.mjs').Architecture} architecture
 * @param {string | undefined} given
 */
function chooseNode({ name }, given) {
  if (given === undefined && name !== process.arch)
    throw new Error(`the .deb for ${name} needs a Node for ${name}: ${NODE_REMEDY}`);
  const node = given ?? process.execPath;
  const [missing] = readNeeds(node).foreign;
  if (missing === undefined) return node;
  throw new Error(`${node} cannot be shipped, because it needs ${missing}: ${NODE_REMEDY}`);
}

/** @param {string[]} nodes The programs that were shipped. */
async function warnOfOldNodes(nodes) {
  const built = pathToFileURL(join(root, 'dist/src/model/node-support.js'));
  const { checkNodeSupport, readNodeMajor } = await import(built.href);
  for (const major of new Set(nodes.map((path) => readNodeMajor(readFileSync(path)))))
    for (const text of checkNodeSupport(major, Date.now(), 'give --node FOLDER/bin/node'))
      console.error(`shoal: warning: ${text}`);
}

/** @param {string} work An empty folder. */
async function main(work) {
  const list = /** @type {const} */ ({ type: 'string', multiple: true });
  const { values } = parseArgs({
    options: {
      arch: list,
      format: list,
      node: list,
      'no-node': { type: 'boolean' },
      out: { type: 'string' },
      help: { type: 'boolean' },
    },
  });
  if (values.help) return console.log(USAGE);
  const names = choose(
    '--arch',
    ARCHITECTURES.map(({ name }) => name),
    values.arch ?? [
      process.arch,
      ...(values.node ?? []).map((path) => architectureOf(path, ARCHITECTURES).name),
    ],
  );
  const formats = choose('--format', ['deb', 'tar', 'npm'], values.format);
  const architectures = ARCHITECTURES.filter(({ name }) => names.includes(name));
  if (values['no-node'] && values.node) throw new Error('give --node or --no-node, not both');
  const given = new Map(values.node?.map((path) => [architectureOf(path, architectures), path]));
  const debHasNode = formats.includes('deb') && !values['no-node'];
  const nodes = new Map(
    architectures
      .filter((one) => debHasNode || given.has(one))
      .map((one) => [one, chooseNode(one, given.get(one))]),
  );
  const out = resolve(values.out ?? join(root, 'build/packages'));
  await setup();
  process.umask(0o022);
  mkdirSync(out, { recursive: true });
  // So that `shoal_*.deb` matches only the new package.
  if (values.out === undefined)
    for (const name of readdirSync(out))
      if (/^shoal[-_].*\.(deb|tgz|tar\.gz)$/.test(name)) rmSync(join(out, name));

  const program = join(work, 'program');
  const release = { ...stageProgram(program), work, out };
  await addReferences(program, release.version);
  const files = [];
  for (const architecture of architectures) {
    const layers = [program, stageArchitecture(join(work, architecture.name), architecture)];
    const node = nodes.get(architecture);
    const plain = { layers, architecture, hasNode: false };
    const nodeLayer = node && addNode(join(work, `node-${architecture.name}`), node);
    const full = nodeLayer
      ? { architecture, layers: [...layers, nodeLayer], hasNode: true }
      : plain;
    if (formats.includes('deb')) files.push(packDeb(release, full));
    if (formats.includes('tar'))
      files.push(packTarball(release, given.has(architecture) ? full : plain));
  }
  if (formats.includes('npm'))
    files.push(packNpm(release, [program, ...names.map((name) => join(work, name))]));

  const sums = files.map((name) => {
    const bytes = readFileSync(join(out, name));
    console.log(`${join(out, name)}  ${(bytes.length / 1e6).toFixed(1)} MB`);
    return `${createHash('sha256').update(bytes).digest('hex')}  ${name}\n`;
  });
  writeFileSync(join(out, 'SHA256SUMS'), sums.join(''));
  await warnOfOldNodes([...nodes.values()]);
}

const work = mkdtempSync(join(tmpdir(), 'shoal-package-'));
process.on('exit', () => rmSync(work, { recursive: true, force: true }));
await main(work).catch((error) => {
  console.error(`shoal: ${error.message}`);
  process.exit(1);
});
