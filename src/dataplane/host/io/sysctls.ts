/** Reads the sysctls of links, and switches IPv6 forwarding for the whole host (ADR 77). */
import { readFileSync, writeFileSync } from 'node:fs';
import { attempt } from '../../../base/attempt.ts';
import { linkNames, SysError } from '../../io/index.ts';
import { OWN_FORWARDING, type SysctlItem } from '../core/items.ts';

export const sysctlPath = ({ isV6, link, name }: Pick<SysctlItem, 'isV6' | 'link' | 'name'>) =>
  `/proc/sys/net/${isV6 ? 'ipv6' : 'ipv4'}/conf/${link}/${name}`;

/** Returns `undefined` if the link, the family or the setting does not exist. */
export function readSysctl(setting: Parameters<typeof sysctlPath>[0]): string | undefined {
  return attempt(() => readFileSync(sysctlPath(setting), 'latin1').trim());
}

export const readSysctl6 = (link: string, name: string) => readSysctl({ isV6: true, link, name });

const write = (link: string, name: string, value: string) =>
  writeFileSync(sysctlPath({ isV6: true, link, name }), value);

/**
 * Changes `all.forwarding` and nothing else, unless another program has enabled it.
 *
 * Only that setting decides whether packets are forwarded. A link's own `forwarding` selects router behaviour, such as
 * ignoring router advertisements. The kernel copies a write of the former to all links, so their values are restored.
 * It also purges the routes learned from advertisements, except on links with `accept_ra=2`, so links have that value
 * meanwhile. The function is synchronous to keep this interval short.
 */
export function setIpv6Forwarding(isEnabled: boolean): void {
  const [from, to] = isEnabled ? ['0', OWN_FORWARDING] : [OWN_FORWARDING, '0'];
  if (readSysctl6('all', 'forwarding') !== from) return;
  const links = linkNames(undefined);
  const roles = new Map(['default', ...links].map((one) => [one, readSysctl6(one, 'forwarding')]));
  const listening = links.filter((link) => readSysctl6(link, 'accept_ra') === '1');
  try {
    for (const link of listening) write(link, 'accept_ra', '2');
    write('all', 'forwarding', to);
    // A sandbox that emulates /proc/sys can store the value without passing it to the kernel.
    if (isEnabled && readSysctl6('default', 'forwarding') === '0') {
      write('all', 'forwarding', from);
      throw new SysError(
        { code: 'LINK_CHANGE_FAILED', output: '' },
        'the setting does not reach the kernel, so tasks have no IPv6 egress',
      );
    }
  } finally {
    // A link may have disappeared.
    for (const [link, role = to] of roles)
      if (role !== to) attempt(() => write(link, 'forwarding', role));
    for (const link of listening) attempt(() => write(link, 'accept_ra', '1'));
  }
}
