/** Declares the table of ../core/firewall-rules.ts, and reads what it has found out about the host's rules. */
import { existsSync } from 'node:fs';
import { EXPECTED_MS, OUTCOME_WINDOW_MS } from '../../../../model/outcomes.ts';
import { type HostState, hasNftables, hasNftSampling, itemName } from '../../../host/index.ts';
import { queryNftSet } from '../../../io/index.ts';
import { FIREWALL_FILTER, PORTS_TABLE } from '../../../kernel/io/devices.ts';
import type { Programs } from '../../../kernel/io/programs.ts';
import type { BlockedClient } from '../../offload.ts';
import type { KernelObstacle } from '../../policy.ts';
import { FAMILIES, type FirewallFamily, firewallRules } from '../core/firewall-rules.ts';

/** A SYN that has not left this long after its output hook began was dropped. */
const SENT_WITHIN_MS = 400;
/** The kernel keeps ages in ticks, and two sets are read one after the other. */
const SLACK_MS = 200;
/** The set of refused ports is cached, because a status asks about each port in turn. */
const CACHE_MS = 200;

const OWNER = 'firewall for published ports';

const tableOf = (family: FirewallFamily, body = '') =>
  ({ kind: 'table', family, name: PORTS_TABLE, body }) as const;

/** Pairs protocol and port, combined as in the number of a published port, with the milliseconds until the element expires. */
const readElements = (family: FirewallFamily, set: string) =>
  (queryNftSet(family, PORTS_TABLE, set) ?? []).map(
    ({ key, expiresMs }) => [(key.readUInt8(0) << 16) | key.readUInt16BE(4), expiresMs] as const,
  );
const readPorts = (family: FirewallFamily, set: string) => new Map(readElements(family, set));

export interface FirewallOptions {
  /** The name of the host's interface on the ingress network. */
  readonly ingressLink: string;
  /** Called once, if published ports cannot use the kernel path. */
  readonly onNoNftables: () => void;
}

/**
 * Sets up the way of first packets from the host's firewall to `from_firewall`, when the first published port needs it.
 */
export class PortsFirewall {
  readonly #programs: Programs;
  readonly #host: HostState;
  readonly #options: FirewallOptions;
  #state: 'unused' | 'declared' | 'failed' | 'no_nftables' = 'unused';
  #refused = new Set<number>();
  #readAtMs = -Infinity;

  constructor(programs: Programs, host: HostState, options: FirewallOptions) {
    this.#programs = programs;
    this.#host = host;
    this.#options = options;
  }

  /** Declares the filter and the tables, unless that was done. @returns False without nftables. */
  async open(): Promise<boolean> {
    if (this.#state === 'declared' || this.#state === 'failed') return true;
    if (!(await hasNftables())) {
      if (this.#state === 'unused') this.#options.onNoNftables();
      this.#state = 'no_nftables';
      return false;
    }
    const hasSampling = await hasNftSampling();
    const { rank, hook } = FIREWALL_FILTER;
    const filter = { ...this.#programs.filter('from_firewall', 'lo', rank), hook };
    const tables = FAMILIES.filter((one) => one === 'ip' || existsSync('/proc/net/if_inet6')).map(
      (family) => ({
        ...tableOf(family, firewallRules(family, this.#options.ingressLink, hasSampling)),
        requires: [itemName(filter)],
      }),
    );
    this.#state = 'declared';
    if (await this.#host.want(OWNER, [filter, ...tables])) this.#state = 'failed';
    return true;
  }

  /** Deletes the tables of an earlier process if this one needs none. */
  async settle(): Promise<void> {
    if (this.#state === 'unused') await this.#host.discard(FAMILIES.map((one) => tableOf(one)));
  }

  /** Stops repairing the tables and the filter, and leaves them in place. */
  close(): void {
    this.#host.release(OWNER);
  }

  /** @param port Protocol and port, combined as in `readPorts`. */
  findObstacle(port: number, nowMs: number): KernelObstacle | undefined {
    if (this.#state === 'no_nftables') return 'no_nftables';
    if (this.#state === 'failed' && queryNftSet('ip', PORTS_TABLE, 'refused') === undefined)
      return 'no_table';
    if (nowMs - this.#readAtMs >= CACHE_MS) {
      this.#readAtMs = nowMs;
      this.#refused = new Set(FAMILIES.flatMap((one) => [...readPorts(one, 'refused').keys()]));
    }
    return this.#refused.has(port) ? 'output_dropped' : undefined;
  }

  blockedClients(): BlockedClient[] {
    return (this.#state === 'unused' ? [] : FAMILIES).flatMap((family) => {
      const knocked = readElements(family, 'knocked');
      const admitting = knocked.length > 0 ? readPorts(family, 'admitting') : undefined;
      return knocked
        .map(([port, expiresMs]) => ({ port, ageMs: OUTCOME_WINDOW_MS - expiresMs }))
        .filter(({ port, ageMs }) => ageMs + SLACK_MS < EXPECTED_MS - (admitting?.get(port) ?? 0));
    });
  }

  /** Returns the TCP ports of tasks to which the output rules have dropped the proxy's latest connection. */
  blockedTargets(): number[] {
    if (this.#state === 'unused') return [];
    const ports = FAMILIES.flatMap((family) => {
      const dialed = readPorts(family, 'dialed');
      const sent = dialed.size > 0 ? readPorts(family, 'sent') : dialed;
      return dialed
        .entries()
        .filter(([port, expiresMs]) => expiresMs - (sent.get(port) ?? 0) > SENT_WITHIN_MS)
        .map(([port]) => port & 0xffff)
        .toArray();
    });
    return [...new Set(ports)].sort((a, b) => a - b);
  }
}
