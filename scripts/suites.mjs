// Decides which command runs a test file, and which tests may be skipped in CI.
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { root } from './setup.mjs';

/** The labs of `npm test`: the README's first example, and a short one of each plane. */
export const SHORT_LABS = {
  readme: 'test/e2e/readme.test.ts',
  data: 'test/e2e/encrypted-network.test.ts',
  services: 'test/e2e/checks.test.ts',
  gossip: 'test/e2e/partition.test.ts',
  control: 'test/e2e/managers-quorum.test.ts',
  api: 'test/e2e/api-tls.test.ts',
  tasks: 'test/e2e/tasks.test.ts',
};

/**
 * What a machine may lack although `npm run test:tools` has run, as the reason of a skip in that file.
 *
 * @type {Readonly<Record<string, string>>}
 */
export const ALLOWED_SKIPS = {
  'test/e2e/kernel-path.test.ts': 'the kernel has no IPsec',
  'test/e2e/link-repair.test.ts': 'the kernel has no ifb',
};

/**
 * A lab starts whole agents in namespaces. A test of I/O has one part with real sockets, files or processes.
 *
 * @param {string} file
 */
export function kindOf(file) {
  if (
    /(^|\/)test\/(e2e\/|hosts\/|engines\/|tools\/lab\/|compatibility\/(stored|surface))/.test(file)
  )
    return 'lab';
  if (/\bsim\b|-model\./.test(file)) return 'simulation';
  return /\/(core|wire|base|model|compose|store|orchestrate)\/|fuzz/.test(file) || !importsIo(file)
    ? 'pure'
    : 'io';
}

const IO_MODULE = /^node:(child_process|net|dgram|http|tls|worker_threads|timers)|\/(io|e2e)\//;
/** @type {Map<string, boolean>} */
const hasIo = new Map();

/**
 * Returns whether a file imports a module for I/O, itself or through the helpers of the tests.
 *
 * @param {string} file
 * @returns {boolean}
 */
function importsIo(file) {
  const known = hasIo.get(file);
  if (known !== undefined) return known;
  hasIo.set(file, false);
  const text = readFileSync(resolve(root, file), 'utf8');
  const found = [...text.matchAll(/^(?:import (?!type).*|\}) from '(.+)';$/gm)].some(
    ([, name = '']) => {
      const path = join(file, '..', name).replace(/\.js$/, '.ts');
      return (
        IO_MODULE.test(name) ||
        (name.startsWith('.') && path.startsWith('test/') && importsIo(path))
      );
    },
  );
  hasIo.set(file, found);
  return found;
}

/** @param {string} path A file or folder. */
export function testFilesOf(path) {
  const full = resolve(root, path);
  if (!statSync(full).isDirectory()) return [relative(root, full)];
  return readdirSync(full, { encoding: 'utf8', recursive: true })
    .filter((name) => name.endsWith('.test.ts'))
    .map((name) => relative(root, join(full, name)))
    .sort();
}

/** @param {string} file */
const isUsual = (file) =>
  ['pure', 'simulation'].includes(kindOf(file)) || Object.values(SHORT_LABS).includes(file);

/** @satisfies {Record<string, (file: string) => boolean>} */
const SUITES = {
  quick: (file) => kindOf(file) === 'pure',
  usual: isUsual,
  long: (file) => !isUsual(file),
};

/** @param {keyof typeof SUITES} suite */
export const listSuite = (suite) => testFilesOf('test').filter(SUITES[suite]);
