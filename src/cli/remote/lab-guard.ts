import { existsSync } from 'node:fs';
import { printable } from '../../base/printable.ts';
import { hasNoAgentSetting } from '../client/address.ts';
import { knownSwarmsPath } from '../client/known-swarms.ts';
import { LAB_DIR_VARIABLE, LEAVE_LAB, readLabShell, withoutLabShell } from '../client/lab-shell.ts';
import { usage } from '../error.ts';
import { warn } from '../warn.ts';

/** `SHOAL_SOCKET`, which `lab env` sets, takes precedence over these. */
const OVERRIDDEN = ['SHOAL_HOST', 'DOCKER_HOST', 'DOCKER_CONTEXT'];

/**
 * Says so if a command without an agent flag goes to the shell's lab although the user may have meant a real swarm.
 *
 * @param setsUpHosts The command changes a real host's installation, and cannot act on a lab.
 * @throws CliError CLI_USAGE
 */
export function guardLabShell(path: string, setsUpHosts: boolean, env: NodeJS.ProcessEnv): void {
  const socket = readLabShell(env)?.socket;
  if (socket === undefined || socket !== env['SHOAL_SOCKET']) return;
  if (setsUpHosts && env[LAB_DIR_VARIABLE])
    throw usage(
      `'${path}' is for real hosts, but this shell is connected to a lab: to leave the lab, first run ${LEAVE_LAB}`,
    );
  const ignored = OVERRIDDEN.find((name) => env[name] && env[name] !== `unix://${socket}`);
  const target = `using ${printable(env['SHOAL_LAB_NODE'] ?? 'a node')} of the lab`;
  if (ignored !== undefined)
    warn(`${target} and ignoring ${ignored}: use -H, or run ${LEAVE_LAB}`, 'other_target');
  else if (existsSync(knownSwarmsPath()) || !hasNoAgentSetting(withoutLabShell(env)))
    console.error(`note: ${target}`);
}
