/** Loads the table of ../core/firewall-rules.ts, and reads what it has found out about the host's output rules. */
import { queryNftSet, runNft } from '../../../io/index.js';
import { PORTS_TABLE } from '../../../kernel/io/devices.js';
import { FAMILIES, type Family, firewallRules } from '../core/firewall-rules.js';

/** A SYN that has not left this long after its output hook began was dropped. */
const SENT_WITHIN_MS = 400;
/** The status asks for each port. */
const CACHE_MS = 200;

/** @throws If nftables is not available. */
export async function divertFirstPackets(ingressLink: string): Promise<void> {
  for (const family of Object.keys(FAMILIES) as Family[]) {
    const table = `table ${family} ${PORTS_TABLE}`;
    await runNft(
      `add ${table}\ndelete ${table}\n${table} {${firewallRules(family, ingressLink)}}\n`,
    ).catch((error) => {
      // Hosts may have no IPv6.
      if (family === 'ip') throw error;
    });
  }
}

/** False after a `flush ruleset`, with which many firewalls reload. */
export const isDiverting = () => queryNftSet('ip', PORTS_TABLE, 'refused') !== undefined;

/** By protocol and port, as in the number of a published port: the milliseconds until the element expires. */
function readPorts(family: Family, set: string): Map<number, number> {
  return new Map(
    queryNftSet(family, PORTS_TABLE, set)?.map(({ key, expiresMs }) => [
      (key.readUInt8(0) << 16) | key.readUInt16BE(4),
      expiresMs,
    ]),
  );
}

/** What the host's output rules have dropped in the last ten minutes, and have not accepted since. */
export class OutputDrops {
  #refused = new Set<number>();
  #readAtMs = -Infinity;

  /** Whether they drop the copies of the port's first packets. */
  refuses(port: number, nowMs: number): boolean {
    if (nowMs - this.#readAtMs >= CACHE_MS) {
      this.#readAtMs = nowMs;
      this.#refused = new Set([
        ...readPorts('ip', 'refused').keys(),
        ...readPorts('ip6', 'refused').keys(),
      ]);
    }
    return this.#refused.has(port);
  }

  /** The TCP ports of tasks to which they drop the proxy's connections. */
  blockedTargets(): number[] {
    const ports = (['ip', 'ip6'] as const).flatMap((family) => {
      const dialed = readPorts(family, 'dialed');
      const sent = dialed.size > 0 ? readPorts(family, 'sent') : dialed;
      return [...dialed]
        .filter(([port, expiresMs]) => expiresMs - (sent.get(port) ?? 0) > SENT_WITHIN_MS)
        .map(([port]) => port & 0xffff);
    });
    return [...new Set(ports)].sort((a, b) => a - b);
  }
}
