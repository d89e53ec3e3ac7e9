/** Lists the files in a site's directory that are meant to have an effect. */
import { readdirSync, realpathSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { attempt } from '../../../base/attempt.ts';
import { nameOfFile } from '../../../cli/compose/yaml-file.ts';
import { specError } from '../../../cli/error.ts';

const ENTRIES_MAX = 10_000;

/** Files and directories that need no use. */
const CLUTTER = [
  // Notes and examples.
  /^(?:readme|notes|todo|licen[cs]e|changelog|codeowners)(?:\.\w+)?$/i,
  /\.(?:md|markdown|rst|adoc|example|sample|dist)$/i,
  /^\.env\.template$/,
  // Version control and other tools.
  /^\.(?:git\w*|hg\w*|svn|keep|dockerignore|editorconfig|idea|vscode|sops\.yaml)$/,
  // File managers.
  /^(?:\.DS_Store|__MACOSX|Icon\r|\.directory|@eaDir|(?:eh)?thumbs\.db|desktop\.ini)$/i,
  /^\._|:Zone\.Identifier$/,
  // The backups and locks of editors.
  /(?:~|\.(?:bak|backup|old|orig|rej|save|sw[a-p]|kate-swp|tmp))$/i,
  /^(?:#|\.#|\.~lock\.|~\$)/,
];

export const isClutter = (name: string): boolean => CLUTTER.some((one) => one.test(name));

/**
 * Returns the paths below `directory`, following links. Clutter is listed too, because a compose file may name it.
 *
 * @throws CliError CLI_SPEC for a link or directory that cannot be read.
 */
export function listSiteFiles(directory: string): string[] {
  const files: string[] = [];
  let count = 0;
  function visit(below: string, parents: readonly string[]): void {
    const folder = join(directory, below);
    const real = realpathSync(folder);
    if (parents.includes(real)) return;
    const names = attempt(() => readdirSync(folder));
    if (names === undefined)
      throw specError(nameOfFile(folder), 'the directory cannot be read: check its permissions');
    for (const name of names.sort()) {
      if (++count > ENTRIES_MAX)
        throw specError(
          nameOfFile(directory),
          `a site can have at most ${ENTRIES_MAX} files: move the others out of its directory`,
        );
      const stats = attempt(() => statSync(join(folder, name)));
      if (stats?.isDirectory() === false) files.push(join(below, name));
      else if (isClutter(name)) continue;
      else if (stats !== undefined) visit(join(below, name), [...parents, real]);
      else
        throw specError(
          nameOfFile(join(folder, name)),
          'the link leads to no readable file: restore its target, or remove it',
        );
    }
  }
  visit('', []);
  return files;
}
