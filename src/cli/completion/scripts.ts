import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Argument } from 'commander';
import { packageRoot } from '../../base/io/package-root.ts';
import { findInstallMark } from '../../model/own-texts.ts';
import type { ShoalCommand } from '../command-tree.ts';

const HEADER = "# Written by 'shoal install'.\n";

/** Each shell looks for its script at this place. Debian's fish does not search `/usr/local`. */
const PLACES = {
  bash: 'usr/local/share/bash-completion/completions/shoal',
  zsh: 'usr/local/share/zsh/site-functions/_shoal',
  fish: 'etc/fish/completions/shoal.fish',
};

const readScript = (shell: string) =>
  readFileSync(join(packageRoot(), `packaging/shoal.${shell}`), 'utf8');
const isOurs = (path: string) =>
  existsSync(path) && findInstallMark(readFileSync(path, 'utf8')) >= 0;

/** Leaves the scripts that others have put there. */
export function installCompletion(root = '/'): void {
  for (const [shell, place] of Object.entries(PLACES)) {
    const path = join(root, place);
    if (existsSync(path) && !isOurs(path)) continue;
    mkdirSync(dirname(path), { recursive: true, mode: 0o755 });
    // Zsh needs its own first line.
    writeFileSync(path, readScript(shell).replace('\n', `\n${HEADER}`), { mode: 0o644 });
  }
}

export function uninstallCompletion(root = '/'): void {
  for (const path of Object.values(PLACES).map((place) => join(root, place)))
    if (isOurs(path)) rmSync(path);
}

export function addCompletionCommand(program: ShoalCommand): void {
  program
    .command('completion')
    .addArgument(new Argument('<shell>').choices(Object.keys(PLACES)))
    .description('Print the completion script for bash, zsh or fish')
    .notes("The .deb and 'shoal install' install these scripts for all users.")
    .examples(
      'eval "$(shoal completion bash)"   # in ~/.bashrc',
      'source <(shoal completion zsh)    # in ~/.zshrc, after compinit',
      'shoal completion fish | source    # in ~/.config/fish/config.fish',
    )
    .action((shell: string) => void process.stdout.write(readScript(shell)));
}
