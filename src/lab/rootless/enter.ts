/** Re-executes an ordinary user's `shoal lab` command inside the lab's user namespace, where it runs as it does for root. */
import { delimiter, resolve } from 'node:path';
import { builtProgram } from '../../base/io/package-root.ts';
import { ignoreCliError } from '../../cli/error.ts';
import { runForeground } from '../../cli/foreground.ts';
import { labStateError, prefixOf, readState, stateFileOf } from '../state.ts';
import { createLabNamespace, findLabNamespace, isInLabNamespace } from './namespace.ts';
import { checkRootlessSupport } from './probe.ts';

/** Debian omits these from an ordinary user's PATH, and `nft` is there. */
const SYSTEM_PATH = ['/usr/local/sbin', '/usr/sbin', '/sbin'];

/**
 * @param command The name of the subcommand.
 * @returns Its exit code; `undefined` if it has to run in this process.
 * @throws CliError LAB_STATE, CLI_TOOL_FAILED
 */
export async function runRootless(
  command: string,
  flags: { readonly dir: string; readonly engine?: unknown },
  report: (line: string) => void,
): Promise<number | undefined> {
  const dir = resolve(flags.dir);
  const state = readState(dir);
  const prefix = state?.prefix ?? prefixOf(dir);
  if (isInLabNamespace(prefix)) return undefined;
  const uid = process.getuid?.();
  const owner = state === undefined ? uid : (state.ownerUid ?? 0);
  if (owner === 0) return undefined;
  if (owner !== uid)
    throw labStateError(
      `the lab in ${dir} belongs to the user with id ${owner}: run this command as that user, without sudo`,
    );
  if (flags.engine !== undefined)
    throw labStateError(
      "a lab with container engines needs root: run it as root, or omit --engine and use services of the image 'host'",
    );
  const path = (process.env['PATH'] ?? '/usr/bin:/bin').split(delimiter);
  process.env['PATH'] = [...new Set([...path, ...SYSTEM_PATH])].join(delimiter);

  let pid = findLabNamespace(prefix);
  if (pid === undefined && command === 'up') {
    checkRootlessSupport();
    pid = await createLabNamespace(prefix, stateFileOf(dir), report);
  }
  // After a reboot, only a new namespace can delete the files of subordinate ids.
  if (pid === undefined && command === 'down' && state !== undefined)
    pid = await createLabNamespace(prefix, stateFileOf(dir), () => {}).catch(ignoreCliError);
  return pid === undefined ? undefined : reexecuteIn(pid);
}

function reexecuteIn(pid: number): Promise<number> {
  return runForeground('nsenter', [
    ...[`--target=${pid}`, '--user', '--mount', '--preserve-credentials', '--'],
    // nsenter's --wd would leave the working directory in the machine's mount namespace.
    ...['sh', '-c', 'cd "$0" && exec "$@"', process.cwd()],
    // SIGKILL cannot be forwarded.
    ...['setpriv', '--pdeathsig', 'KILL', '--'],
    ...[process.execPath, '--', builtProgram('main.js'), ...process.argv.slice(2)],
  ]);
}
