import { accessSync, constants } from 'node:fs';
import { delimiter, join, resolve } from 'node:path';
import { errorCode } from '../base/error.ts';
import { isInstalled } from '../base/io/is-installed.ts';
import { packageRoot } from '../base/io/package-root.ts';
import { readOrEmpty } from '../base/io/read-or-empty.ts';
import { LAB_DIR_VARIABLE } from '../cli/client/lab-shell.ts';
import { usage } from '../cli/error.ts';
import { warn } from '../cli/warn.ts';
import { Lab } from './lab.ts';
import { formatConnect, formatDisconnect, formatExport, type ShellKind } from './shell.ts';

export interface EnvFlags {
  readonly dir: string;
  readonly unset?: boolean;
}

/** No agent ever listens here. */
const NO_SOCKET = '/run/shoal-lab/not-connected.sock';

/** A checkout's `shoal` is not installed, so its directory is appended to the PATH. */
export function pathWithShoal(env: NodeJS.ProcessEnv): string {
  return [env['PATH'] ?? '/usr/bin:/bin', join(packageRoot(), 'bin')].join(delimiter);
}

/**
 * `shoal lab env [NODE]`. Without a node it also selects the lab for later `lab` commands, provides `shoal`, and marks
 * the prompt. With a node it prints only `export` lines, which scripts may parse.
 */
export function printEnv(node: string | undefined, flags: EnvFlags): void {
  const { env } = process;
  const kind: ShellKind = readOrEmpty(`/proc/${process.ppid}/comm`) === 'fish\n' ? 'fish' : 'posix';
  // An unquoted `eval $(…)` joins all lines, so anything but plain exports needs a separator.
  let separator = node === undefined ? ';' : '';
  const print = (lines: readonly string[]) => {
    for (const line of lines) console.log(line + separator);
  };
  if (flags.unset) {
    if (node !== undefined) throw usage('--unset does not accept a node: omit the node name');
    print(formatDisconnect(env, kind));
    return;
  }
  const selectsLab = node === undefined;
  const connect = (variables: Readonly<Record<string, string>>) => {
    const all = {
      ...variables,
      ...((selectsLab || env[LAB_DIR_VARIABLE]) && { [LAB_DIR_VARIABLE]: resolve(flags.dir) }),
    };
    print(formatConnect(all, env, selectsLab && kind === 'posix'));
    // Not restored by --unset, which would undo the user's later changes of the PATH.
    if (selectsLab && !isInstalled('shoal')) print([formatExport('PATH', pathWithShoal(env))]);
  };
  try {
    const lab = new Lab({ dir: flags.dir });
    const { name, socket } = lab.node(node ?? 'node1');
    connect(lab.envOf(name));
    warnIfDenied(socket);
  } catch (error) {
    // `eval` ignores this command's exit code. Without these lines, the commands after it would reach a real swarm.
    separator = ';';
    connect({ DOCKER_HOST: `unix://${NO_SOCKET}`, SHOAL_SOCKET: NO_SOCKET });
    print(['false']);
    throw error;
  }
}

function warnIfDenied(socket: string): void {
  try {
    accessSync(socket, constants.W_OK);
  } catch (error) {
    if (errorCode(error) === 'EACCES')
      warn(
        "this user cannot open the lab's socket, and sudo drops the lab's variables: repeat this in a root shell (sudo -s)",
        'next_step',
      );
  }
}
