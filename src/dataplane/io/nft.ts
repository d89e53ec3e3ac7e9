import { runCommand } from './command.js';
import { SysError } from './sys.js';

/**
 * Loads a ruleset that defines one table. The table of a previous agent is kept, with the contents of its sets.
 *
 * @param table Family and name.
 * @throws SysError LINK_CHANGE_FAILED, also if nftables is not available.
 */
export async function addNftTable(netns: string, table: string, ruleset: string): Promise<void> {
  try {
    // `create` fails the transaction if the table exists.
    await runNft(`create table ${table}\n${ruleset}`, netns);
  } catch (error) {
    if (!(await hasNftTable(netns, table))) throw error;
  }
}

/** Adds a table, or replaces an existing one. No packet passes between the two. */
export function replaceNftTable(netns: string, table: string, ruleset: string): Promise<void> {
  return runNft(`add table ${table}\ndelete table ${table}\n${ruleset}`, netns);
}

export async function hasNftTable(netns: string, table: string): Promise<boolean> {
  const list = [`--net=${netns}`, '--', 'nft', '--terse', `list table ${table}`];
  return (await runCommand('nsenter', list)).code === 0;
}

/** Runs commands as one transaction, by default in the caller's namespace. @throws The errors of `addNftTable`. */
export async function runNft(commands: string, netns?: string): Promise<void> {
  const { code, stderr: output } = await (netns === undefined
    ? runCommand('nft', ['-f', '-'], commands)
    : runCommand('nsenter', [`--net=${netns}`, '--', 'nft', '-f', '-'], commands));
  if (code !== 0) throw new SysError({ code: 'LINK_CHANGE_FAILED', output }, `nft: ${output}`);
}
