import { NOT_INSTALLED, runCommand } from './command.js';
import { setAddress } from './netlink/addresses.js';
import { getLink, type LinkSettings, removeLink, setLink } from './netlink/links.js';
import { withNetlink } from './netlink/socket.js';
import { netnsIdentity } from './netns.js';
import { SysError } from './sys.js';

export interface LinkConfig extends LinkSettings {
  /** With prefix length: `10.0.0.2/24`, `fd00::2/64`. */
  readonly addresses?: readonly string[] | undefined;
}

const OUTPUT_CHARS_MAX = 4096;

/**
 * Sets up a link and brings it and loopback up. Idempotent.
 *
 * Only the routes of the addresses' subnets are added. A default route through the overlay would lead
 * nowhere and could replace the task's working one.
 *
 * @param netns Namespace file; `undefined`: the caller's own namespace.
 * @throws SysError NETNS_NOT_FOUND, NETNS_INVALID, SYS_CALL_FAILED.
 */
export async function configureLink(netns: string | undefined, config: LinkConfig): Promise<void> {
  await withNetlink(netns, async (netlink) => {
    const { index, name } = await getLink(netlink, config.name);
    await setLink(netlink, { name: 'lo', isUp: true });
    await setLink(netlink, config);
    for (const cidr of config.addresses ?? []) await setAddress(netlink, index, cidr);
    await setLink(netlink, { name, isUp: true });
  });
}

/** Deletes a link; one that does not exist, or whose namespace does not, is ignored. */
export async function deleteLink(netns: string | undefined, name: string): Promise<void> {
  try {
    await withNetlink(netns, (netlink) => removeLink(netlink, name));
  } catch (error) {
    if (!(error instanceof SysError && error.code === 'NETNS_NOT_FOUND')) throw error;
  }
}

/**
 * Runs iproute2 once over many lines, each an `ip` command without the word `ip`.
 *
 * @param isV6 Passes `-6`, which rules need.
 * @throws SysError NETNS_NOT_FOUND, NETNS_INVALID; LINK_CHANGE_FAILED for the first line that failed
 *   (lines before it are in effect).
 */
export async function runIpBatch(
  netns: string | undefined,
  lines: readonly string[],
  isV6 = false,
): Promise<void> {
  if (netns !== undefined) netnsIdentity(netns);
  const ip = ['ip', ...(isV6 ? ['-6'] : []), '-batch', '-'];
  const [command = '', ...args] =
    netns === undefined ? ip : ['nsenter', `--net=${netns}`, '--', ...ip];
  const { code, stderr } = await runCommand(command, args, `${lines.join('\n')}\n`);
  if (code === 0) return;
  const output = stderr.slice(0, OUTPUT_CHARS_MAX);
  const message =
    code === NOT_INSTALLED
      ? `${command} cannot be run: install iproute2 and util-linux`
      : describeFailure(lines, output);
  throw new SysError({ code: 'LINK_CHANGE_FAILED', output }, message);
}

/** iproute2 reports the line number: `Command failed -:3`. */
function describeFailure(lines: readonly string[], output: string): string {
  const line = lines[Number(/Command failed -:(\d+)/.exec(output)?.[1] ?? 0) - 1];
  const reason = output
    .split('\n')
    .filter((text) => text !== '' && !text.startsWith('Command failed'))
    .join(' ')
    .replace(/^(Error|RTNETLINK answers): /, '');
  return `ip ${line ?? ''}: ${reason === '' ? 'failed without an error message' : reason}`;
}
