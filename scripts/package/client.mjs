// `node scripts/package/client.mjs FOLDER`: builds a checkout, and writes the tree that install.sh installs.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { compiler } from '../setup/compile.mjs';
import { buildNative, NATIVE } from '../setup/native.mjs';
import { root, setup } from '../setup.mjs';
import { ARCHITECTURES } from './architectures.mjs';
import { put } from './files.mjs';
import { addKoffi, hasCompiler, stageProgram } from './tree.mjs';

const [tree = ''] = process.argv.slice(2);
await setup('program', { native: process.platform === 'linux' && compiler() !== undefined });
stageProgram(tree);

// The client needs no binary. With them it can send itself to hosts, and run an agent.
const architecture = ARCHITECTURES.find(({ name }) => name === process.arch);
if (process.platform === 'linux' && architecture !== undefined) {
  const { name } = architecture;
  if (existsSync(join(root, `node_modules/@koromix/koffi-linux-${name}`))) addKoffi(tree, name);
  for (const part of hasCompiler(architecture) ? NATIVE : []) {
    const built = buildNative(part);
    if (built) put(join(tree, 'build', name, part.output), readFileSync(built), 0o755);
  }
}
