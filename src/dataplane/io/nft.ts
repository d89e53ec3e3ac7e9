import { runCommand } from './command.js';
import { SysError } from './sys.js';

/**
 * Loads a ruleset that defines one table. The table of a previous agent is kept, with the contents of its sets.
 *
 * @param table Family and name.
 * @throws SysError LINK_CHANGE_FAILED, also if nftables is not available.
 */
export async function addNftTable(netns: string, table: string, ruleset: string): Promise<void> {
  const nft = [`--net=${netns}`, '--', 'nft'];
  // One transaction, which `create` fails if the table exists.
  const { code, stderr: output } = await runCommand(
    'nsenter',
    [...nft, '-f', '-'],
    `create table ${table}\n${ruleset}`,
  );
  if (
    code === 0 ||
    (await runCommand('nsenter', [...nft, '--terse', `list table ${table}`])).code === 0
  )
    return;
  throw new SysError({ code: 'LINK_CHANGE_FAILED', output }, `nft: ${output}`);
}

/** Runs commands as one transaction in the caller's namespace. @throws As `addNftTable`. */
export async function runNft(commands: string): Promise<void> {
  const { code, stderr: output } = await runCommand('nft', ['-f', '-'], commands);
  if (code !== 0) throw new SysError({ code: 'LINK_CHANGE_FAILED', output }, `nft: ${output}`);
}
