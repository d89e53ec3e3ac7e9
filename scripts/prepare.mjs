// npm's `prepare`: builds before `npm pack` and an installation from git.
import { cpSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { NATIVE, root, setup } from './setup.mjs';

await setup();
// In a folder of their architecture: the package may be installed on another one.
for (const { output } of NATIVE) {
  const built = join(root, 'build', output);
  if (existsSync(built)) cpSync(built, join(root, 'build', process.arch, output));
}
