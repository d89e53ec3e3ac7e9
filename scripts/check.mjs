// `npm run check`: format, lint, types and dead code.
import { spawnSync } from 'node:child_process';
import { root, setup } from './setup.mjs';

await setup('tools');
for (const [tool, ...args] of [
  ['biome', 'check', '.'],
  ['tsc', '--noEmit'],
  ['tsc', '-p', 'src/health/page/browser'],
  ['knip'],
  ['node', 'scripts/c-style.mjs'],
]) {
  process.stdout.write(`== ${tool} ${args.join(' ')}\n`);
  const program = tool === 'node' ? process.execPath : `node_modules/.bin/${tool}`;
  const { status } = spawnSync(program, args, { cwd: root, stdio: 'inherit' });
  if (status !== 0) process.exit(1);
}
