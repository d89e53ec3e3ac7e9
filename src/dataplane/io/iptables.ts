import { NOT_INSTALLED, runCommand } from './command.js';
import { SysError } from './sys.js';

/** A chain of Shoal's own, which can be replaced and removed without knowing its rules. */
export interface IptablesChain {
  /** `iptables` or `ip6tables`. */
  readonly program: string;
  readonly table: string;
  /** The built-in chain that jumps to it. */
  readonly parent: string;
  readonly name: string;
}

/**
 * Replaces the chain's rules in one step. A missing jump is inserted before the parent's other rules.
 *
 * @returns False if the program is not installed.
 * @throws SysError LINK_CHANGE_FAILED
 */
export async function setIptablesChain(
  { program, table, parent, name }: IptablesChain,
  rules: readonly string[],
): Promise<boolean> {
  const jump = await runCommand(program, ['-w', '-t', table, '-C', parent, '-j', name]);
  if (jump.code === NOT_INSTALLED) return false;
  const lines = [
    `*${table}`,
    // Declaring a chain empties it, also with --noflush.
    `:${name} - [0:0]`,
    ...rules.map((rule) => `-A ${name} ${rule}`),
    ...(jump.code === 0 ? [] : [`-I ${parent} -j ${name}`]),
    'COMMIT\n',
  ];
  const restore = `${program}-restore`;
  const { code, stderr: output } = await runCommand(restore, ['-w', '--noflush'], lines.join('\n'));
  if (code === 0) return true;
  throw new SysError({ code: 'LINK_CHANGE_FAILED', output }, `${restore}: ${output}`);
}

/** A chain or a program that does not exist is ignored. */
export async function removeIptablesChain(chain: IptablesChain): Promise<void> {
  const { program, table, parent, name } = chain;
  const run = (...args: string[]) => runCommand(program, ['-w', '-t', table, ...args]);
  if ((await run('-F', name)).code !== 0) return;
  await run('-D', parent, '-j', name);
  await run('-X', name);
}
