/** Derives the tables with which a gateway guards and observes routed packets on its host. */
import { EGRESS_BRIDGE } from '../../../dataplane/host/core/egress-items.ts';
import { type HostItem, isPlainName } from '../../../dataplane/host/core/items.ts';
import type { BridgePort } from '../../../dataplane/host/core/reach-items.ts';
import type { ExitGuard } from './exits.ts';
import { familyOf, longestFirst } from './rows.ts';

export const WATCH_TABLE = 'shoal_route_watch';
export const PACKET_KINDS = ['first', 'later', 'reply'] as const;
/** Packets are recorded before and after the firewall. `passed` must have room for all that `entered` had meanwhile. */
export const WATCH_SETS = {
  entered: { size: 64, timeoutMs: 5000 },
  passed: { size: 1024, timeoutMs: 10_000 },
};
/** Identifies a probe. A client's packet has less, because the router namespace has forwarded it. */
export const PROBE_TTL = 255;

export const sourceOf = (port: BridgePort, ip: string): string =>
  (ip === 'ip' ? port.addresses[0] : port.address6) ?? '';

/** Marked packets are exempt, because they may follow routing rules that the lookups did not see. */
export function exitGuardItems(
  routers: readonly { readonly port: BridgePort; readonly guards: readonly ExitGuard[] }[],
): HostItem[] {
  const rules = routers.flatMap(({ port, guards }) =>
    guards.toSorted(longestFirst).flatMap(({ prefix, forbiddenLinks, isOnLink }) => {
      const ip = familyOf(prefix);
      return [
        ...forbiddenLinks.filter(isPlainName).map((link) => `oifname "${link}" drop`),
        ...(isOnLink ? [`rt ${ip} nexthop != ${prefix} drop`] : []),
        'accept',
      ].map((rule) => `${ip} saddr ${sourceOf(port, ip)} ${ip} daddr ${prefix} ${rule}`);
    }),
  );
  if (rules.length === 0) return [];
  const body = `
    chain exits {
      ${rules.join('\n')}
    }
    chain forward {
      type filter hook forward priority -320
      iifname "${EGRESS_BRIDGE}" meta mark 0 ct status & dnat == 0 goto exits
    }`;
  return [{ kind: 'table', family: 'inet', name: 'shoal_route_exits', body }];
}

/**
 * Records the destinations of routed packets on both sides of the host's forward hook, which works with every kind of
 * firewall. The data flows of FTP and TFTP are left out, because a firewall accepts them only as related flows.
 */
export function firewallWatchItems(ports: readonly BridgePort[]): HostItem[] {
  if (ports.length === 0) return [];
  const families = ['ip', 'ip6'] as const;
  const routers = (ip: string) => `{ ${ports.map((port) => sourceOf(port, ip)).join(', ')} }`;
  const stages = Object.entries(WATCH_SETS).flatMap(([stage, { size, timeoutMs }]) =>
    families.map((ip) => {
      const record = (kind: string, side: 's' | 'd') => {
        const key = `${ip} ${side}addr . meta l4proto . th ${side}port`;
        return `${stage === 'passed' ? `${key} @entered_${kind}_${ip}` : ''} update @${stage}_${kind}_${ip} { ${key} }`;
      };
      const sets = PACKET_KINDS.map(
        (kind) =>
          `set ${stage}_${kind}_${ip} { type ${ip === 'ip' ? 'ipv4' : 'ipv6'}_addr . inet_proto . inet_service; size ${size}; flags dynamic,timeout; timeout ${timeoutMs / 1000}s; }`,
      );
      return `${sets.join('\n')}
    chain ${stage}_requests_${ip} {
      ct state established ct status & expected == 0 ${record('later', 'd')} accept
      ct state new ${record('first', 'd')}
      ${stage === 'passed' ? `${ip === 'ip' ? 'ip ttl' : 'ip6 hoplimit'} ${PROBE_TTL - 1} drop` : ''}
    }
    chain ${stage}_replies_${ip} {
      ct state established ${record('reply', 's')}
    }`;
    }),
  );
  const dispatch = (stage: string) =>
    families
      .flatMap((ip) => [
        `${ip} saddr ${routers(ip)} meta l4proto { tcp, udp } ct status & dnat == 0 goto ${stage}_requests_${ip}`,
        `${ip} daddr ${routers(ip)} tcp flags & (syn | ack) == syn | ack goto ${stage}_replies_${ip}`,
      ])
      .join('\n');
  const body = `${stages.join('\n')}
    chain forward {
      type filter hook forward priority -310
      ${dispatch('entered')}
    }
    chain postrouting {
      type filter hook postrouting priority 96
      ${dispatch('passed')}
    }`;
  return [{ kind: 'table', family: 'inet', name: WATCH_TABLE, body }];
}
