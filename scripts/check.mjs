// `npm run check`: format, lint, types and dead code.
import { spawnSync } from 'node:child_process';
import { root, setup } from './setup.mjs';

setup({ native: false, typescript: false });
for (const [tool, ...args] of [
  ['biome', 'check', '.'],
  ['tsc', '--noEmit'],
  ['tsc', '-p', 'src/observe/browser'],
  ['knip'],
]) {
  process.stdout.write(`== ${tool} ${args.join(' ')}\n`);
  const { status } = spawnSync(`node_modules/.bin/${tool}`, args, { cwd: root, stdio: 'inherit' });
  if (status !== 0) process.exit(1);
}
