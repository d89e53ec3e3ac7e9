import { type HostItem, itemName } from '../core/items.ts';
import type { HostState } from './host-state.ts';
import { readSysctl } from './sysctls.ts';

const OWNER = 'uplinks';
const RP_FILTER = { name: 'rp_filter', strict: '1', loose: '2' };

/**
 * Lets replies arrive on uplinks that the host's routing does not prefer. The strict reverse path filter would drop
 * them (RFC 3704 §2.2), so it becomes loose on those links. A firewall table first takes over the strict check for all
 * packets that do not belong to a known flow, so that nothing new can enter.
 *
 * @param uplinks An empty list restores the settings.
 */
export async function acceptUplinkReplies(
  host: HostState,
  uplinks: readonly string[],
): Promise<void> {
  if (uplinks.length === 0) {
    if (host.recorded(OWNER).length > 0) await host.want(OWNER, []);
    else host.release(OWNER);
    return;
  }
  await host.follow(OWNER, ['links', 'sysctls'], async (kernel) => {
    const { name, strict, loose } = RP_FILTER;
    const read = (link: string) => readSysctl({ isV6: false, link, name });
    const settings = [];
    for (const link of uplinks) {
      const hostLink = (await kernel.link(link))?.index;
      const own = host.recorded(OWNER).find((one) => 'hostLink' in one && one.link === link);
      const isOwnValue = own?.kind === 'sysctl' && read(link) === loose;
      const original = isOwnValue ? own.original : read(link);
      // The kernel applies the higher of the two values.
      const isStrict = Math.max(Number(original), Number(read('all'))) === Number(strict);
      if (isStrict && hostLink !== undefined && original !== undefined)
        settings.push({ link, hostLink, original });
    }
    if (settings.length === 0) return [];
    const table = strictTable(settings.map(({ link }) => link));
    const setting = { kind: 'sysctl', isV6: false, name, value: loose } as const;
    return [table, ...settings.map((one) => ({ ...setting, ...one, requires: [itemName(table)] }))];
  });
}

/** The chain follows those that restore a packet's mark from conntrack, as the kernel's own check does. */
function strictTable(links: readonly string[]): HostItem {
  const body = `
    chain prerouting {
      type filter hook prerouting priority 10
      ct state established,related accept
      ${links.map((link) => `iifname "${link}" fib saddr . mark . iif oif missing drop`).join('\n')}
    }`;
  return { kind: 'table', family: 'ip', name: 'shoal_uplinks', body };
}
