// `build-binaries.mjs ARCH [container|check]`: writes Node, koffi and the compiled parts to standard output, as a tar archive.
// Outside of a container it installs no compiler, and fails without one. With `check` it only looks for the compiler.
import { execFileSync } from 'node:child_process';
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../setup.mjs';
import { ARCHITECTURES } from './architectures.mjs';
import { runTool } from './files.mjs';
import { downloadNode } from './node.mjs';
import { addNode, hasCompiler, stageArchitecture } from './tree.mjs';

async function main() {
  const [name, mode] = process.argv.slice(2);
  const architecture = ARCHITECTURES.find((one) => one.name === name);
  if (architecture === undefined) throw new Error(`'${name}' is neither x64 nor arm64`);
  const isInContainer = mode === 'container';
  if (!hasCompiler(architecture)) {
    if (!isInContainer) throw new Error(`no C++ compiler for Linux on ${name}`);
    // A cross compiler needs no emulator, which most Linux machines lack.
    const compiler = `g++-${architecture.triplet.replace('_', '-')}`;
    runTool('apt-get', ['update', '-qq']);
    runTool('apt-get', ['install', '-qq', '--no-install-recommends', compiler]);
  }
  if (mode === 'check') return;
  const tree = join(root, 'shoal');
  const hasNode = isInContainer && name === process.arch;
  addNode(tree, hasNode ? process.execPath : await downloadNode(architecture, join(root, 'node')));
  stageArchitecture(tree, architecture);

  const files = readdirSync(tree, { encoding: 'utf8', recursive: true })
    .filter((path) => path !== 'bin/shoal' && statSync(join(tree, path)).isFile())
    .map((path) => join('shoal', path));
  execFileSync('tar', ['--format=ustar', '-cf', '-', ...files.sort()], {
    cwd: root,
    stdio: 'inherit',
  });
}

await main().catch((error) => {
  // The client shows the last line.
  console.error(error.message.replaceAll(/\s+/g, ' ').slice(0, 400));
  process.exit(1);
});
