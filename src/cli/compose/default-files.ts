/** Finds the compose files of a command without `-c`, by the rules of docker compose, but adds no override file. */
import { existsSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { usage } from '../error.ts';
import { Budget } from './budget.ts';
import { resolved } from './interpolate.ts';
import type { LoadOptions } from './load.ts';
import { readProjectVariables } from './project-variables.ts';

/** In compose's order of preference. */
const NAMES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml'];
const OVERRIDES = NAMES.map((name) => name.replace('.', '.override.'));

export function findComposeFiles(
  start: string,
  { env, envFiles, warn }: Pick<LoadOptions, 'env' | 'envFiles' | 'warn'>,
): string[] {
  // Loading the files reads the variables again, and warns then.
  const reading = { budget: new Budget(), warn: () => {} };
  const variables = resolved(readProjectVariables([start], { env, envFiles }, reading));
  const listed = variables('COMPOSE_FILE');
  if (listed) return listed.split(variables('COMPOSE_PATH_SEPARATOR') || ':');
  for (let folder = start; ; folder = dirname(folder)) {
    const found = NAMES.filter((name) => existsSync(join(folder, name)));
    if (found.length > 1) warn(`${found.join(' and ')} exist: using ${found[0]}`, 'file_choice');
    if (found[0] !== undefined) return [relative(start, join(folder, found[0]))];
    if (folder === dirname(folder))
      throw usage(
        'no compose.yml found in this directory or its parents: pass -c FILE, or -c - for standard input',
      );
  }
}

/** Names the files that were found. Users of docker compose expect an override, so it says if one is left out. */
export function describeFound(paths: readonly string[]): string {
  const [first = '', ...others] = paths;
  const override = OVERRIDES.map((name) => join(dirname(first), name)).find(existsSync);
  return others.length > 0 || override === undefined || override === first
    ? `Using ${paths.join(' and ')}`
    : `Using ${first}; to add its override, pass -c ${first} -c ${override}`;
}
