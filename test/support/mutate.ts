import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { pathToFileURL } from 'node:url';

/** A replacement in the source of a core. */
export interface Edit {
  /** Relative to the core. */
  readonly file: string;
  /** Occurs exactly once. */
  readonly find: string;
  readonly put: string;
}

/** The class to load from a core. */
export interface Target {
  /** Such as `src/control/raft/core`. */
  readonly core: string;
  /** File name without `.ts`. */
  readonly entry: string;
  readonly name: string;
}

/** Applies edits to a core, copies it with its imports into `folder`, and loads the class. */
export async function loadMutant<Class>(
  root: string,
  folder: string,
  { core, entry, name }: Target,
  edits: readonly Edit[],
): Promise<Class> {
  const pending = [join(root, core, `${entry}.ts`)];
  const seen = new Set(pending);
  const unused = new Set(edits);
  for (let path = pending.pop(); path !== undefined; path = pending.pop()) {
    let text = readFileSync(path, 'utf8');
    for (const edit of edits) {
      if (join(root, core, edit.file) !== path) continue;
      text = replaced(text, edit);
      unused.delete(edit);
    }
    for (const specifier of importsOf(text)) {
      const imported = join(dirname(path), specifier);
      if (seen.has(imported)) continue;
      seen.add(imported);
      pending.push(imported);
    }
    const output = join(folder, relative(root, path));
    mkdirSync(dirname(output), { recursive: true });
    writeFileSync(output, text);
  }
  for (const { file } of unused) throw new Error(`${file} is not part of the core`);
  writeFileSync(join(folder, 'package.json'), '{ "type": "module" }\n');
  const url = pathToFileURL(join(folder, core, `${entry}.ts`)).href;
  return ((await import(url)) as Record<string, Class>)[name] as Class;
}

export function replaced(text: string, { file, find, put }: Edit): string {
  const parts = text.split(find);
  if (parts.length !== 2)
    throw new Error(`${file} contains '${find}' ${parts.length - 1} times: update the mutant`);
  return parts.join(put);
}

function importsOf(text: string): string[] {
  return [...text.matchAll(/^(?:import|export)\b[^;]*?from '(\.[^']+)';/gm)].map(
    ([, specifier = '']) => specifier,
  );
}
