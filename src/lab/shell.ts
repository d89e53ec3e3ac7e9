/** Writes the shell code of `shoal lab env`. */
import { quoteWord } from '../base/shell-words.ts';
import { LAB_SHELL_VARIABLE, type LabShell, readLabShell } from '../cli/client/lab-shell.ts';

/** With any of these, docker would ignore the lab's socket or attempt TLS on it. */
const CONFLICTING = ['SHOAL_HOST', 'DOCKER_CONTEXT', 'DOCKER_TLS', 'DOCKER_TLS_VERIFY'];

const UNMARK_PROMPT = `PS1=\${PS1#'(lab) '}`;
const MARK_PROMPT = `${UNMARK_PROMPT}; PS1="(lab) $PS1"`;
const ifInteractive = (code: string): string => `case $- in *i*) ${code};; esac`;

type Variables = Readonly<Record<string, string>>;

/** fish understands `export`, but neither `unset` nor `case`. */
export type ShellKind = 'posix' | 'fish';

/** Empty values for the variables of `env` that would redirect a command away from the lab. */
export function clearConflicts(env: NodeJS.ProcessEnv): Variables {
  return Object.fromEntries(CONFLICTING.filter((name) => env[name]).map((name) => [name, '']));
}

export const formatExport = (name: string, value: string): string =>
  `export ${name}=${quoteWord(value)}`;

/**
 * Exports `variables`, and saves the values that they replace. If the shell is already connected to a lab, the values
 * saved first are kept.
 */
export function formatConnect(
  variables: Variables,
  env: NodeJS.ProcessEnv,
  marksPrompt: boolean,
): readonly string[] {
  const changed = { ...variables, ...clearConflicts(env) };
  const current = Object.keys(changed).map((name) => [name, env[name] ?? null]);
  const shell: LabShell = {
    socket: variables['SHOAL_SOCKET'] ?? '',
    saved: { ...Object.fromEntries(current), ...readLabShell(env)?.saved },
  };
  return [
    ...Object.entries(changed).map(([name, value]) => formatExport(name, value)),
    formatExport(LAB_SHELL_VARIABLE, JSON.stringify(shell)),
    ...(marksPrompt ? [ifInteractive(MARK_PROMPT)] : []),
  ];
}

/** Restores what `formatConnect` has changed. Empty if the shell is not connected to a lab. */
export function formatDisconnect(env: NodeJS.ProcessEnv, kind: ShellKind): readonly string[] {
  const shell = readLabShell(env);
  if (shell === undefined) return [];
  const unset = kind === 'fish' ? 'set -e' : 'unset';
  return [
    ...Object.entries({ ...shell.saved, [LAB_SHELL_VARIABLE]: null })
      .filter(([name]) => /^\w+$/.test(name))
      .map(([name, old]) =>
        typeof old === 'string' ? formatExport(name, old) : `${unset} ${name}`,
      ),
    ...(kind === 'fish' ? [] : [ifInteractive(UNMARK_PROMPT)]),
  ];
}
