/** Finds the compose files of a command without `-c`, by the rules of docker compose. */
import { existsSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { usage } from '../error.ts';
import { Budget } from './budget.ts';
import type { LoadOptions } from './load.ts';
import { readProjectVariables } from './project-variables.ts';

/** Both lists are in compose's order of preference. */
const NAMES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml'];
const OVERRIDES = ['compose', 'docker-compose'].flatMap((name) => [
  `${name}.override.yml`,
  `${name}.override.yaml`,
]);

export function findComposeFiles(
  start: string,
  { env, envFiles, warn }: Pick<LoadOptions, 'env' | 'envFiles' | 'warn'>,
): string[] {
  // Loading the files reads the variables again, and warns then.
  const reading = { budget: new Budget(), warn: () => {} };
  const variables = readProjectVariables([start], { env, envFiles }, reading);
  const listed = variables('COMPOSE_FILE');
  if (listed) return listed.split(variables('COMPOSE_PATH_SEPARATOR') || ':');
  for (let folder = start; ; folder = dirname(folder)) {
    const first = (names: readonly string[]) => {
      const found = names.filter((name) => existsSync(join(folder, name)));
      if (found.length > 1) warn(`${found.join(' and ')} exist: using ${found[0]}`);
      return found.slice(0, 1).map((name) => relative(start, join(folder, name)));
    };
    const main = first(NAMES);
    if (main.length > 0) return [...main, ...first(OVERRIDES)];
    if (folder === dirname(folder))
      throw usage(
        'no compose.yml found in this directory or its parents: pass -c FILE, or -c - for standard input',
      );
  }
}
