import { spawnSync } from 'node:child_process';
import { mkdirSync, renameSync } from 'node:fs';
import { basename, join } from 'node:path';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { refuse } from './command-line.ts';

const compiled = new Set<string>();

/** Compiles a program of `bench/load` into the build folder. @returns Its path. */
export function compileLoad(name: string): string {
  const root = packageRoot();
  const output = join(root, 'build', name);
  if (compiled.has(name)) return output;
  // Another process may be running the program.
  const partial = `${output}.${process.pid}`;
  mkdirSync(join(root, 'build'), { recursive: true });
  const args = ['-O2', join(root, 'bench/load', `${name}.c`), '-o', partial];
  if (spawnSync('cc', args, { stdio: ['ignore', 2, 2] }).status !== 0)
    refuse(`cannot compile bench/load/${name}.c`);
  renameSync(partial, output);
  compiled.add(name);
  return output;
}

/** Where Debian installs Go libraries. */
export const GO_PATH = '/usr/share/gocode';

/** Compiles `main.go` in a folder of `bench` into the build folder. @returns The path of the program. */
export function compileGo(folder: string): string {
  const root = packageRoot();
  const output = join(root, 'build', basename(folder));
  const { status } = spawnSync(
    'go',
    ['build', '-o', output, join(root, 'bench', folder, 'main.go')],
    {
      stdio: ['ignore', 2, 2],
      env: { ...process.env, GOPATH: GO_PATH, GO111MODULE: 'off' },
    },
  );
  if (status !== 0) refuse(`cannot compile bench/${folder}/main.go`);
  return output;
}
