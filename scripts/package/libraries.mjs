// What the shipped binaries need of a host's shared libraries, as Debian packages with versions.
import { runTool } from './files.mjs';

/** @typedef {Map<string, string>} Needs The lowest version of each package; '0' is any. */

/** The oldest supported distribution. Debian 12 and 13 and Ubuntu 24.04 have these versions or later ones. */
export const OLDEST = {
  name: 'Ubuntu 22.04',
  versions: new Map([
    ['libc6', '2.35'],
    ['libstdc++6', '12'],
    ['libgcc-s1', '12'],
    ['libatomic1', '12'],
  ]),
};

/** Libraries whose names are the same in all distributions. */
const PACKAGES = /** @type {const} */ ([
  [/^(lib(c|m|dl|rt|util|pthread)\.so\.\d|ld-linux-[\w-]+\.so\.\d)$/, 'libc6'],
  [/^libstdc\+\+\.so\.6$/, 'libstdc++6'],
  [/^libgcc_s\.so\.1$/, 'libgcc-s1'],
  [/^libatomic\.so\.1$/, 'libatomic1'],
]);

/** Releases of GCC with their newest symbol versions, from "ABI Policy and Guidelines" in the manual of libstdc++. */
const GCC_RELEASES = [
  { gcc: '5', GLIBCXX: '3.4.21', CXXABI: '1.3.9' },
  { gcc: '6', GLIBCXX: '3.4.22', CXXABI: '1.3.10' },
  { gcc: '8', GLIBCXX: '3.4.25', CXXABI: '1.3.11' },
  { gcc: '10', GLIBCXX: '3.4.28', CXXABI: '1.3.12' },
  { gcc: '11', GLIBCXX: '3.4.29', CXXABI: '1.3.13' },
  { gcc: '12', GLIBCXX: '3.4.30', CXXABI: '1.3.13' },
  { gcc: '13.2', GLIBCXX: '3.4.32', CXXABI: '1.3.14' },
  { gcc: '14', GLIBCXX: '3.4.33', CXXABI: '1.3.15' },
  { gcc: '15', GLIBCXX: '3.4.34', CXXABI: '1.3.15' },
];
const GCC_NEXT = '16';

/** @type {(a: string, b: string) => boolean} */
const isNewer = (a, b) => a.localeCompare(b, 'en', { numeric: true }) > 0;

/**
 * @param {string} symbolVersion Such as `GLIBC_2.34`.
 * @returns {[string, string] | undefined} The package and its first version that has it.
 */
function providerOf(symbolVersion) {
  if (symbolVersion === 'GLIBC_ABI_DT_RELR') return ['libc6', '2.36'];
  const [, family, version = ''] = /^([A-Z]+)_([\d.]+)$/.exec(symbolVersion) ?? [];
  if (family === 'GLIBC') return ['libc6', version];
  if (family === 'GCC') return ['libgcc-s1', version.replace(/(\.0)+$/, '')];
  if (family !== 'GLIBCXX' && family !== 'CXXABI') return undefined;
  const release = GCC_RELEASES.find((one) => !isNewer(version, one[family]));
  return ['libstdc++6', release?.gcc ?? GCC_NEXT];
}

/**
 * @param {Iterable<[string, string]>} versions
 * @returns {Needs}
 */
export function mergeNeeds(versions) {
  /** @type {Needs} */
  const needs = new Map();
  for (const [name, version] of versions)
    if (!isNewer(needs.get(name) ?? '0', version)) needs.set(name, version);
  return needs;
}

/**
 * @param {string} listing What `readelf` prints of a binary's program headers, dynamic section and versions.
 * @returns {{ needs: Needs, foreign: string[] }} `foreign`: files that other hosts do not have.
 */
export function parseNeeds(listing) {
  const all = (/** @type {RegExp} */ pattern) =>
    [...listing.matchAll(pattern)].map(([, text = '']) => text);
  const packageOf = (/** @type {string} */ library) =>
    PACKAGES.find(([pattern]) => pattern.test(library))?.[1];
  const libraries = all(/\(NEEDED\) +Shared library: \[([^\]]+)\]/g);
  const loaders = all(/program interpreter: ([^\]]+)\]/g);
  /** @type {([string, string] | undefined)[]} */
  const versions = [
    ...libraries.map((library) => {
      const name = packageOf(library);
      return name && /** @type {[string, string]} */ ([name, '0']);
    }),
    ...all(/Name: (\S+) +Flags: /g).map(providerOf),
  ];
  return {
    needs: mergeNeeds(versions.filter((one) => one !== undefined)),
    foreign: [
      ...libraries.filter((library) => packageOf(library) === undefined),
      ...loaders.filter((path) => !/^\/lib(64)?\/ld-linux-/.test(path)),
    ],
  };
}

/** @param {string} path An ELF file of any architecture. */
export function readNeeds(path) {
  const args = ['--wide', '--program-headers', '--dynamic', '--version-info', path];
  return parseNeeds(runTool('readelf', args, { LC_ALL: 'C' }));
}

/**
 * The entries of a `Depends` field.
 *
 * @param {Needs} needs
 */
export const formatNeeds = (needs) =>
  [...needs].map(([name, version]) => (version === '0' ? name : `${name} (>= ${version})`)).sort();

/**
 * The needs that the oldest supported distribution does not meet.
 *
 * @param {Needs} needs
 * @returns {Needs}
 */
export const unmetNeeds = (needs) =>
  new Map(
    [...needs].filter(([name, version]) => isNewer(version, OLDEST.versions.get(name) ?? '0')),
  );
