// Finds the tests that a changed file affects: through imports, the labs' declarations, and the table below.
import { readGraph } from './import-graph.mjs';
import { root } from './setup.mjs';
import { findFiles, SHORT_LABS } from './suites.mjs';
import { isCovered, readCovers } from './test-covers.mjs';

/**
 * Tests that scan directories or load compiled code. A key is the start of a changed path. A value lists files in `test`
 * without `.test.ts`. In both, `*` matches anything.
 */
const TABLE = {
  '*.md': 'docs examples cli/compose/manual',
  '*.c': 'c-style',
  '*.h': 'c-style',
  '.github/': 'scripts/release',
  'docs/': 'docs references/* scripts/site',
  'docs/adr/': 'tidy',
  'examples/': 'examples',
  'packaging/': 'docs examples cli/completion',
  'packaging/gameday/': 'gameday',
  'scripts/test.mjs': 'scripts/changed scripts/gate',
  'scripts/test-mutants.mjs': 'scripts/mutants-command',
  'scripts/test-release.mjs': 'scripts/release-progress',
  'src/*.ts': 'tidy docs linear-time sentences',
  'src/dataplane/kernel/bpf/': 'dataplane/kernel/* dataplane/services/kernel/*',
  'src/dataplane/names/bpf/': 'data-process/resolver-sockets',
  'src/dataplane/native/': '*native* dataplane/io/lanes dataplane/services/proxy/io/* sanitizers/*',
  'src/dataplane/paths/bpf/': 'dataplane/paths/*',
  'src/runtime/host/native/': 'runtime/host/* conformance/host-runtime sanitizers/address-*',
  'src/runtime/host/io/portable-shim': 'conformance/host-runtime-portable',
  'src/bench/native/': 'bench/* sanitizers/address-*',
  'src/faults/bpf/': 'faults/*',
  'src/health/page/browser/': 'health/page/*',
  'test/apps/': 'apps/*',
  'test/compatibility/': 'compatibility/*',
  'test/sanitizers/fuzz/': 'sanitizers/parsers',
};

/** Every test depends on these files, so they say nothing about which to choose. They select only the short labs. */
export const GLOBAL_INPUTS =
  /^(package(-lock)?\.json|tsconfig.*|scripts\/(setup\.mjs|setup\/.*|tools?(-paths)?\.mjs|test-loader\/.*))$/;

/** @param {string} glob */
const toPattern = (glob) => glob.replaceAll('.', '\\.').replaceAll('*', '.*');

export const RULES = Object.entries(TABLE).flatMap(([start, names]) =>
  names.split(' ').map((name) => ({
    // A README in a source directory is not part of that directory's code.
    changed: new RegExp(`^${start.startsWith('src') ? '(?!.*\\.md$)' : ''}${toPattern(start)}`),
    test: new RegExp(`^${toPattern(`test/${name}.test.ts`)}$`),
  })),
);

export class TestIndex {
  #covers = readCovers();
  #graph = readGraph(
    root,
    ['src', 'test', 'bench', 'scripts']
      .flatMap((directory) => findFiles(directory, ''))
      .filter((file) => /\.(tsx?|mjs)$/.test(file)),
  );

  /** Returns the candidates that declare a path with `@covers`. @param {string} path @param {readonly string[]} tests */
  findCovering(path, tests) {
    return tests.filter((file) => isCovered(this.#covers.get(file) ?? [], path));
  }

  /**
   * Returns the candidates that are the changed file, depend on it, declare it, or are listed for it. Labs do not count
   * through the product's own imports, which would select all of them for any change.
   *
   * @param {string} path
   * @param {readonly string[]} tests
   */
  findAffected(path, tests) {
    if (GLOBAL_INPUTS.test(path)) {
      const wanted = [...Object.values(SHORT_LABS), ...this.#graph.namedBy(path)];
      return tests.filter((file) => wanted.includes(file));
    }
    const rules = RULES.filter(({ changed }) => changed.test(path));
    const covering = this.findCovering(path, tests);
    const reached = this.#graph.allDependents(path);
    const reachedByHelpers = this.#graph.allDependents(
      path,
      (module) => !module.startsWith('src/'),
    );
    return tests.filter(
      (file) =>
        file === path ||
        covering.includes(file) ||
        rules.some(({ test }) => test.test(file)) ||
        (this.#covers.has(file) ? reachedByHelpers : reached).has(file),
    );
  }
}
