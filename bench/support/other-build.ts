import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { refuse } from '../../test/support/command-line.ts';

/** Starts the name of a path that runs the build of `--other`. */
export const OTHER = 'other-';

/** Another built checkout or an unpacked package of Shoal. */
export interface Build {
  readonly dir: string;
}

export const mainOf = ({ dir }: Build): string => join(dir, 'dist/main.js');

/** Returns the build in the folder that a flag names. Exits if it is not built. */
export function readBuild(flag: string, dir: string): Build {
  const build = { dir: resolve(dir) };
  if (!existsSync(mainOf(build)))
    refuse(`--${flag}: ${mainOf(build)} is missing: run 'npm run build' in that folder`);
  return build;
}

/** Returns the build that `--other` names. Exits if it is not built, or if `paths` need one and none is named. */
export function findOtherBuild(
  dir: string | undefined,
  paths: readonly string[],
): Build | undefined {
  const needing = paths.find((name) => name.startsWith(OTHER));
  if (dir === undefined)
    return needing === undefined
      ? undefined
      : refuse(`the path ${needing} runs another build: name its folder with --other`);
  const build = readBuild('other', dir);
  if (needing === undefined)
    refuse(`--other has no effect: add a path that starts with '${OTHER}' to --paths`);
  return build;
}
