// Writes `dist/build-binaries.mjs`: one script that contains binaries.mjs and all files that it reads. Every installed form
// has it, and `shoal node add` runs it in a container.
import { existsSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';

const FOLDERS = [
  'bin',
  'scripts/package',
  'scripts/setup',
  'node_modules/node-api-headers/include',
];
const SCRIPTS = ['setup', 'bpf', 'bpf-layouts', 'build-info'].map((name) => `scripts/${name}.mjs`);

const UNPACK_AND_RUN = `
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';

const root = mkdtempSync(join(tmpdir(), 'shoal-binaries-'));
process.on('exit', () => rmSync(root, { recursive: true, force: true }));
for (const [name, text] of Object.entries(FILES)) {
  mkdirSync(dirname(join(root, name)), { recursive: true });
  writeFileSync(join(root, name), text);
}
await import(pathToFileURL(join(root, 'scripts/package/binaries.mjs')).href);
`;

/**
 * @param {string} root A checkout with a `dist` folder.
 * @param {string[]} sources The paths of the C++ sources and their headers.
 */
export function writeBuilder(root, sources) {
  const read = (/** @type {string} */ name) => readFileSync(join(root, name), 'utf8');
  const names = [
    ...SCRIPTS,
    ...FOLDERS.flatMap((folder) =>
      readdirSync(join(root, folder)).map((name) => join(folder, name)),
    ),
    ...sources.map((path) => relative(root, path)),
  ];
  const locked = Object.entries(JSON.parse(read('package-lock.json')).packages);
  const packages = Object.fromEntries(locked.filter(([name]) => name.includes('/koffi-linux-')));
  const files = {
    ...Object.fromEntries([...new Set(names)].sort().map((name) => [name, read(name)])),
    'package-lock.json': JSON.stringify({ packages }),
  };
  const text = `const FILES = ${JSON.stringify(files, null, 1)};\n${UNPACK_AND_RUN}`;
  const path = join(root, 'dist/build-binaries.mjs');
  if (existsSync(path) && readFileSync(path, 'utf8') === text) return;
  writeFileSync(`${path}.partial`, text);
  renameSync(`${path}.partial`, path);
}
