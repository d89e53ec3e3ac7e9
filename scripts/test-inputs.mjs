// Fingerprints what a test's result depends on: the product, the test's own files, and the environment. A recorded pass
// is valid while its fingerprint is unchanged. Contents count, not commits, so uncommitted work has valid passes too.
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { readGraph } from './import-graph.mjs';
import { STRUCTURAL_CHECKS } from './suites.mjs';
import { isCovered, parseCovers } from './test-covers.mjs';
import { RULES } from './test-relevance.mjs';

const DIRECTORIES = '.ci .github bench bin docs examples packaging scripts src test'.split(' ');
/** Other files in the root, such as a log of the run, are no input. */
const ROOT_FILE = /\.md$|^(install\.sh|LICENSE|biome\.jsonc|(package|tsconfig|knip).*\.json)$/;
/** Includes the build, the loader and the versions of the test tools, which all tests depend on. */
const PRODUCT = /^(src\/|bin\/|packaging\/|scripts\/|install\.sh$|package.*\.json$|tsconfig)/;
/** These scripts only decide which tests run when. */
const RUNNER = /^scripts\/(test(?!-loader)|tap|tally|suites|schedule|release-p|import-graph)/;
const COSTS = 'test/costs.tsv';
/** The variables that make a test run other cases. */
const SETTING =
  /^(SHOAL_(E2E|EXAMPLE|CONSISTENCY|BACKUP)_.*|SHOAL_TEST_(HOSTS|PROBLEMS|IMAGE|OLD_.*)|SEED|SIM_SEEDS|FUZZ_FACTOR|TAP_(GREP|ONLY|INVERT))$/;

/** @param {string} path */
const isDocument = (path) => path.endsWith('.md') || path.startsWith('docs/');
/** @param {string} path */
const isProduct = (path) => PRODUCT.test(path) && !RUNNER.test(path) && !isDocument(path);
/** @param {string} path */
const isTest = (path) => /\.(test|release)\.ts$/.test(path);
/** @param {string} path */
const isModule = (path) => /\.(tsx?|mjs)$/.test(path);
/** @param {string | Buffer} data */
const hash = (data) => createHash('sha256').update(data).digest('hex');

/** Innermost first, without the root. @param {string} path @returns {string[]} */
const listParents = (path) =>
  dirname(path) === '.' ? [] : [dirname(path), ...listParents(dirname(path))];

/**
 * @typedef {object} Subject What runs: a test file, or a part of the release tests.
 * @property {readonly string[]} args Its command line. The files that it names are its entry points.
 * @property {'code' | 'everything' | undefined} [reads] For a subject that runs a whole suite: it depends on all files,
 * without or with the documentation.
 */

/** @param {string} file @returns {Subject} */
export const toSubject = (file) => ({
  args: [file],
  reads: STRUCTURAL_CHECKS.includes(file) ? 'everything' : undefined,
});

/** The state of a checkout at the time of construction. */
export class Inputs {
  #checkout;
  /** @type {Map<string, { digest: string, stamp: string }>} */
  #files = new Map();
  /** The files that every test depends on. @type {string[]} */
  #shared = [];
  /** The other files that a module depends on, directly or not. @type {Map<string, string[]>} */
  #dependencies = new Map();
  #sharedDigest;

  /** @param {string} checkout */
  constructor(checkout, env = process.env) {
    this.#checkout = checkout;
    const paths = DIRECTORIES.filter((name) => existsSync(join(checkout, name))).flatMap((name) =>
      readdirSync(join(checkout, name), { encoding: 'utf8', recursive: true }).map((path) =>
        join(name, path),
      ),
    );
    for (const path of [
      ...paths,
      ...readdirSync(checkout).filter((name) => ROOT_FILE.test(name)),
    ]) {
      const stamp = this.#readStamp(path);
      if (stamp) this.#files.set(path, { stamp, digest: hash(readFileSync(join(checkout, path))) });
    }
    this.#findDependencies();
    const settings = Object.entries(env).filter(([name]) => SETTING.test(name));
    const environment = [process.version, process.arch, settings.sort()];
    this.#sharedDigest = hash(JSON.stringify(environment) + this.#digest(this.#shared));
  }

  /** @param {Subject} subject */
  fingerprint(subject) {
    const own = this.#digest(this.#listOwn(subject));
    return hash(JSON.stringify([this.#sharedDigest, subject.args, own])).slice(0, 20);
  }

  /** Returns the files that a subject depends on. @param {Subject} subject */
  list(subject) {
    return [...new Set([...this.#shared, ...this.#listOwn(subject)])];
  }

  /** False if an input has been written since, in which case a result belongs to neither version. @param {Subject} subject */
  isUnchanged(subject) {
    return this.list(subject).every(
      (path) => this.#readStamp(path) === this.#files.get(path)?.stamp,
    );
  }

  /** @param {Subject} subject */
  #listOwn({ args, reads }) {
    const all = [...this.#files.keys()];
    if (reads === 'everything') return all;
    if (reads === 'code') return all.filter((path) => !isDocument(path));
    // A program may be named by its build output.
    const named = args.map((arg) => arg.replace(/\.js$/, '.ts'));
    const entries = named.filter((path) => this.#files.has(path));
    const declared = entries.flatMap((path) =>
      parseCovers(readFileSync(join(this.#checkout, path), 'utf8')),
    );
    const outsideProduct = declared.filter((path) => !isProduct(`${path}/`));
    const rules = RULES.filter(({ test }) => entries.some((path) => test.test(path)));
    const isRunnerTest = entries.some((path) => path.startsWith('test/scripts/'));
    return [
      ...entries.flatMap((path) => [path, ...(this.#dependencies.get(path) ?? [])]),
      ...all.filter(
        (path) =>
          isCovered(outsideProduct, path) || rules.some(({ changed }) => changed.test(path)),
      ),
    ].filter((path) => isRunnerTest || !RUNNER.test(path));
  }

  /**
   * Imports and path literals show most dependencies. Fixtures and helper programs may be found through computed paths,
   * so these also count for the modules that name one of their directories. If no module names the file itself, it counts
   * for the nearest modules around it. A fixture without any of these counts for every test.
   */
  #findDependencies() {
    const paths = [...this.#files.keys()];
    const graph = readGraph(
      this.#checkout,
      paths.filter((path) => isModule(path) && !isProduct(path)),
    );
    const modules = paths.filter(isModule);
    for (const path of paths.filter((path) => path !== COSTS)) {
      if (isProduct(path)) {
        this.#shared.push(path);
        continue;
      }
      const users = graph.namedBy(path);
      const mayBeComputed = isModule(path)
        ? !isTest(path) && users.length === 0
        : !isDocument(path);
      if (mayBeComputed && /^(test|bench|examples)\//.test(path)) {
        const parents = listParents(path).filter((parent) => parent !== 'test');
        const around = parents
          .map((parent) => modules.filter((other) => other !== path && dirname(other) === parent))
          .find((found) => found.length > 0);
        users.push(
          ...parents.flatMap((parent) => graph.namedBy(parent)),
          ...(users.length === 0 ? (around ?? []) : []),
        );
        if (users.length === 0 && !isModule(path)) this.#shared.push(path);
      }
      // A page counts only for the tests beside the module that reads it. Programs such as `chaos` import such modules
      // for one of their many commands, and would otherwise lose all their passes with each edit of the README.
      const reached = users.flatMap((user) =>
        [user, ...graph.allDependents(user)].filter(
          (module) => !isDocument(path) || dirname(module) === dirname(user),
        ),
      );
      for (const module of new Set(reached)) {
        if (!this.#dependencies.has(module)) this.#dependencies.set(module, []);
        this.#dependencies.get(module)?.push(path);
      }
    }
  }

  /** @param {readonly string[]} paths */
  #digest(paths) {
    const sorted = [...new Set(paths)].sort();
    return hash(sorted.map((path) => `${path}\0${this.#files.get(path)?.digest}\0`).join(''));
  }

  /** Changes with each write. Undefined for anything but a file. @param {string} path */
  #readStamp(path) {
    const stats = statSync(join(this.#checkout, path), { throwIfNoEntry: false });
    return stats?.isFile() ? `${stats.mtimeMs} ${stats.size}` : undefined;
  }
}
