/** Recognizes a shell that `shoal lab env` has connected to a lab, so that no command confuses the lab with a real swarm. */
import { parseJson } from '../../base/json.ts';

/** The directory of the shell's lab. */
export const LAB_DIR_VARIABLE = 'SHOAL_LAB_DIR';
/** Holds a `LabShell` as JSON. */
export const LAB_SHELL_VARIABLE = 'SHOAL_LAB_SHELL';
export const LEAVE_LAB = 'eval "$(shoal lab env --unset)"';

export interface LabShell {
  /** The socket of the node's agent. */
  readonly socket: string;
  /** The earlier value of each variable that `lab env` has changed; `null` if it was unset. */
  readonly saved: Readonly<Record<string, string | null>>;
}

export function readLabShell(env: NodeJS.ProcessEnv): LabShell | undefined {
  const shell = parseJson(env[LAB_SHELL_VARIABLE] ?? '') as Partial<LabShell> | null | undefined;
  return shell?.socket && shell.saved ? (shell as LabShell) : undefined;
}

/** Returns the environment as it was before `lab env`. */
export function withoutLabShell(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const saved = Object.entries(readLabShell(env)?.saved ?? {});
  return { ...env, ...Object.fromEntries(saved.map(([name, old]) => [name, old ?? undefined])) };
}
