// Which files depend on which, by their imports and by the paths that they name in string literals.
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** Type-only imports have no effect at run time; `npm run check` covers them. */
const TYPE_IMPORT = /^(?:import|export) type (?:\{[^}]*\}|\* as \w+|\*|\w+) from '[^']+';/gm;
const PATH_LITERAL = /(?:['"`]|\}\/)([\w.@/-]*[./][\w.@/-]*)(?=['"` ]|\$\{)/g;
/** These modules list many paths without depending on them. */
const PATH_TABLES =
  /^scripts\/(setup|suites|import-graph|release-parts)\.|^test\/scripts\/(import-graph|gate|journal)\./;

/** Gives a source file, its import specifier and its build output the same name. @param {string} path */
const toKey = (path) =>
  path
    .replace(/^(dist\/main\.js|main\.js|bin\/shoal)$/, 'src/main.js')
    .replace(/^dist\//, '')
    .replace(/\.tsx?$/, '.js')
    .replace(/\/$/, '');

/** @param {string} file @param {string} text */
function listReferences(file, text) {
  return [...text.replace(TYPE_IMPORT, '').matchAll(PATH_LITERAL)].flatMap(([, name = '']) => {
    if (!/\w/.test(name)) return [];
    if (/^\.\.?\//.test(name)) return [join(dirname(file), name)];
    if (PATH_TABLES.test(file)) return [];
    // Other paths in the product are messages, or paths on a user's host.
    if (file.startsWith('src/')) return name.startsWith('packaging/') ? [name] : [];
    return [name, join(dirname(file), name), join('test/fixtures', name)];
  });
}

/** References are resolved by name, without the file system, so a deleted file still has its dependents. */
export class ImportGraph {
  /** @type {Map<string, Set<string>>} */
  #dependents = new Map();

  /** @param {ReadonlyMap<string, string>} sources The text of each module, by its path in the repository. */
  constructor(sources) {
    for (const [file, text] of sources)
      for (const key of listReferences(file, text).map(toKey))
        this.#dependents.set(key, (this.#dependents.get(key) ?? new Set()).add(file));
  }

  /**
   * Returns the modules that name a file or, if it is data, its directory.
   *
   * @param {string} path
   */
  #directDependents(path) {
    const names = /\.(tsx?|mjs)$/.test(path) ? [path] : [path, dirname(path)];
    return names.flatMap((name) => [...(this.#dependents.get(toKey(name)) ?? [])]);
  }

  /**
   * @param {string} path
   * @param {(module: string) => boolean} [isFollowed] Limits the search to these modules.
   */
  allDependents(path, isFollowed = () => true) {
    const found = new Set([path]);
    for (const each of found)
      for (const dependent of this.#directDependents(each))
        if (isFollowed(dependent)) found.add(dependent);
    found.delete(path);
    return found;
  }
}

/** @param {string} checkout @param {readonly string[]} modules */
export const readGraph = (checkout, modules) =>
  new ImportGraph(
    new Map(modules.map((file) => [file, readFileSync(join(checkout, file), 'utf8')])),
  );
