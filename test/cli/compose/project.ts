import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Test } from 'tap';
import { type LoadOptions, loadCompose } from '../../../src/cli/compose/load.ts';
import { scratch } from '../shoal.ts';

export type Files = Readonly<Record<string, string | Buffer | { readonly linkTo: string }>>;

/** Returns a new directory with these files. */
export function writeProject(t: Test, files: Files): string {
  const folder = scratch(t);
  for (const [name, content] of Object.entries(files)) {
    const path = join(folder, name);
    mkdirSync(dirname(path), { recursive: true });
    if (typeof content === 'object' && 'linkTo' in content) symlinkSync(content.linkTo, path);
    else writeFileSync(path, content);
  }
  return folder;
}

/** Loads `compose.yml`, and `override.yml` if there is one. */
export function loadProject(t: Test, files: Files, options: Partial<LoadOptions> = {}) {
  const folder = writeProject(t, files);
  const names = ['compose.yml', 'override.yml'].filter((name) => name in files);
  const paths = names.map((name) => join(folder, name));
  return loadCompose({ paths, env: {}, stack: 'st', warn: () => {}, ...options });
}

/** A file with the service `web`. */
export const web = (keys: string, rest = ''): string =>
  `services: {web: {image: app, ${keys}}}\n${rest}`;
