// Compiles each TypeScript module into `dist`, for tests, benchmarks and packages. The bundled program needs none of them.
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { LAB_API } from './bundle.mjs';
import { filesUnder, isFresh, report, root, run, stampOf } from './steps.mjs';

const STAMP_FILE = join(root, 'dist/.stamp');
const DIRECTORIES = [
  'bench',
  'test/chaos',
  'test/conformance/docker',
  'test/support',
  'test/e2e/support',
];

/** `npm run check` checks the types. @param {string[]} args */
const emit = (args) =>
  run(process.execPath, [join(root, 'node_modules/typescript/bin/tsc'), '--noCheck', ...args]);

export const hasModules = () => existsSync(STAMP_FILE);

/** @param {string} programStamp The result of `hashProgramSources`. */
export async function buildModules(programStamp) {
  const stamp =
    programStamp +
    stampOf([
      ...DIRECTORIES.flatMap((directory) => filesUnder(join(root, directory), /\.ts$/)),
      join(root, 'scripts/setup/modules.mjs'),
      join(root, 'tsconfig.build.json'),
    ]);
  if (isFresh(STAMP_FILE, stamp)) return;
  report('building TypeScript');
  await emit(['-p', 'tsconfig.build.json']);
  // The declarations of `shoal/lab` come from its two public files, which need no other package's types.
  await emit([
    ...['--ignoreConfig', '--noResolve', '--module', 'nodenext', '--lib', 'es2023'],
    ...['--declaration', '--emitDeclarationOnly', '--isolatedDeclarations'],
    ...['--rootDir', LAB_API, '--outDir', 'dist/lab', `${LAB_API}/index.ts`, `${LAB_API}/types.ts`],
  ]);
  writeFileSync(STAMP_FILE, stamp);
}
