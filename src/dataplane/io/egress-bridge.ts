import { readFileSync, writeFileSync } from 'node:fs';
import { type CommandResult, NOT_INSTALLED, runCommand } from './command.js';
import { configureLink, deleteLink, linkAddress4 } from './link.js';
import { setAddress } from './netlink/addresses.js';
import { addBridge, addVeth, isolatePort, omitLinkLocal, setLink } from './netlink/links.js';
import { LOCAL_TABLE, MAIN_TABLE, setRoute } from './netlink/routes.js';
import { ignoring, withNetlink } from './netlink/socket.js';
import { linkNames } from './netns.js';
import { SysError } from './sys.js';

/** In the agent's namespace. Its ports are isolated from each other. */
export const EGRESS_BRIDGE = 'shoal-out';
const BRIDGE = EGRESS_BRIDGE;
/** Bridge ports are numbered; a namespace's address follows from its port's number. */
const PORT_PREFIX = 'shoal-o';
/** Link inside the task's namespace. */
export const EGRESS_LINK = 'out0';
/** Higher than usual, so that any other default route of the namespace takes precedence. */
const METRIC = 500;
/** Candidates for the bridge's subnet; the first one without a route on the host is used. */
const SUBNETS = Array.from({ length: 14 }, (_, i) => `172.${31 - i}`);
const PREFIX_BITS = 16;
const EGRESS_NAMESPACES_MAX = 4_096;
const PORTS_PER_LISTING = 32;
const FORWARDING = '/proc/sys/net/ipv4/ip_forward';

/**
 * Egress of tasks to networks outside the overlay: a bridge whose traffic is masqueraded with the
 * node's address. Tasks cannot be reached through it, nor reach each other.
 */
export class EgressBridge {
  /** Serializes all changes. */
  #queue: Promise<unknown> = Promise.resolve();
  /** First two bytes of the subnet. */
  #subnet: Promise<string> | undefined;
  #freePorts: number[] = [];

  /**
   * Connects a namespace to the bridge; idempotent.
   *
   * @param netns `/proc/PID/ns/net`.
   * @throws SysError LINK_CHANGE_FAILED, SYS_CALL_FAILED
   */
  join(netns: string): Promise<void> {
    const joined = this.#queue.then(() => this.#join(netns));
    this.#queue = joined.catch(() => undefined);
    return joined;
  }

  /** Deletes the bridge and its firewall rules. */
  async remove(): Promise<void> {
    await this.#queue;
    this.#subnet = undefined;
    const subnet = await existingSubnet();
    if (subnet === undefined) return;
    await deleteLink(undefined, BRIDGE);
    for (const { remove } of rulesOf(subnet)) await runCommand('iptables', ['-w', ...remove]);
    await runCommand('nft', ['delete', 'table', 'ip', 'shoal_out']);
  }

  async #join(netns: string): Promise<void> {
    const [, pid] = /^\/proc\/(\d+)\/ns\/net$/.exec(netns) ?? [];
    if (pid === undefined || linkNames(netns).includes(EGRESS_LINK)) return;
    this.#subnet ??= openBridge();
    let subnet: string;
    try {
      subnet = await this.#subnet;
    } catch (error) {
      // The next call tries again.
      this.#subnet = undefined;
      throw error;
    }
    if (this.#freePorts.length === 0) this.#freePorts = freePorts();
    const number = this.#freePorts.shift();
    if (number === undefined)
      throw failed(`the limit of ${EGRESS_NAMESPACES_MAX} namespaces is reached`);
    const port = `${PORT_PREFIX}${number}`;
    const host = number + 1;
    const address = `${subnet}.${host >> 8}.${host & 255}`;
    await withNetlink(undefined, async (netlink) => {
      const end = { name: port, master: netlink.indexOf(BRIDGE) };
      await addVeth(netlink, end, { name: EGRESS_LINK, mac: macOf(address) }, netns);
      await Promise.all([isolatePort(netlink, port), omitLinkLocal(netlink, port)]);
      await setLink(netlink, { name: port, isUp: true });
    });
    await withNetlink(netns, async (netlink) => {
      const link = netlink.indexOf(EGRESS_LINK);
      const gateway = `${subnet}.0.1`;
      await Promise.all([
        setAddress(netlink, link, `${address}/${PREFIX_BITS}`),
        setLink(netlink, { name: EGRESS_LINK, isUp: true }),
        setRoute(netlink, {
          destination: `${secondAddressOf(address)}/32`,
          table: LOCAL_TABLE,
          link,
        }),
        setRoute(netlink, {
          destination: '0.0.0.0/0',
          table: MAIN_TABLE,
          link,
          gateway,
          metric: METRIC,
        }),
      ]);
    });
  }
}

/** The lowest unused port numbers. Several, because listing many links is slow. */
function freePorts(): number[] {
  const links = new Set(linkNames(undefined));
  const free: number[] = [];
  for (let n = 1; n <= EGRESS_NAMESPACES_MAX && free.length < PORTS_PER_LISTING; n++)
    if (!links.has(`${PORT_PREFIX}${n}`)) free.push(n);
  return free;
}

/** A namespace's second address on the bridge, in the upper half of the subnet: see `addOutboundRoutes`. */
export function secondAddressOf(address: string): string {
  return address
    .split('.')
    .map((byte, i) => (i === 2 ? Number(byte) | 0x80 : byte))
    .join('.');
}

/**
 * A fixed MAC for each address keeps ARP caches valid: addresses are reused, and a bridge without a MAC of its own takes the
 * lowest of its current ports.
 */
function macOf(address: string): string {
  return [
    '02',
    '53',
    ...address.split('.').map((byte) => Number(byte).toString(16).padStart(2, '0')),
  ].join(':');
}

/** Creates the bridge and its firewall rules, or adopts those of a previous agent. */
async function openBridge(): Promise<string> {
  const existing = await existingSubnet();
  const subnet = existing ?? (await freeSubnet());
  if (existing === undefined) {
    const bridge = { name: BRIDGE, mac: macOf(`${subnet}.0.1`) };
    await withNetlink(undefined, (netlink) => addBridge(netlink, bridge)).catch(ignoring('EEXIST'));
    await configureLink(undefined, { name: BRIDGE, addresses: [`${subnet}.0.1/${PREFIX_BITS}`] });
  }
  const wasForwarding = readFileSync(FORWARDING, 'utf8').trim() === '1';
  if (!(await addIptablesRules(subnet, wasForwarding))) await addNftRules(subnet, wasForwarding);
  if (!wasForwarding) writeFileSync(FORWARDING, '1');
  return subnet;
}

async function existingSubnet(): Promise<string | undefined> {
  return /^(172\.\d+)\.0\.1$/.exec((await linkAddress4(undefined, BRIDGE)) ?? '')?.[1];
}

async function freeSubnet(): Promise<string> {
  const { stdout } = await runCommand('ip', ['-o', '-4', 'route', 'show', 'table', 'all']);
  const free = SUBNETS.find((subnet) => !new RegExp(`(?:^|\\s)${subnet}\\.`, 'm').test(stdout));
  if (free === undefined) throw failed('no free subnet between 172.18.0.0/16 and 172.31.0.0/16');
  return free;
}

/** Arguments for `iptables` to check, insert and remove each rule. */
function rulesOf(subnet: string) {
  const out = ['-i', BRIDGE, '!', '-o', BRIDGE, '-j', 'ACCEPT'];
  const back = ['-o', BRIDGE, '-m', 'conntrack', '--ctstate', 'RELATED,ESTABLISHED'];
  const rules = [
    { table: 'filter', chain: 'FORWARD', rule: ['-o', BRIDGE, '-j', 'DROP'] },
    { table: 'filter', chain: 'FORWARD', rule: [...back, '-j', 'ACCEPT'] },
    { table: 'filter', chain: 'FORWARD', rule: out },
    {
      table: 'nat',
      chain: 'POSTROUTING',
      rule: ['-s', `${subnet}.0.0/${PREFIX_BITS}`, '!', '-o', BRIDGE, '-j', 'MASQUERADE'],
    },
  ];
  return rules.map(({ table, chain, rule }) => ({
    check: ['-t', table, '-C', chain, ...rule],
    // Inserted at the top, so the last rule listed is evaluated first, before any existing DROP.
    insert: ['-t', table, '-I', chain, ...rule],
    remove: ['-t', table, '-D', chain, ...rule],
  }));
}

/** @returns False if iptables is not installed. @throws SysError */
async function addIptablesRules(subnet: string, wasForwarding: boolean): Promise<boolean> {
  for (const { check, insert } of rulesOf(subnet)) {
    const found = await runCommand('iptables', ['-w', ...check]);
    if (found.code === NOT_INSTALLED) return false;
    if (found.code === 0) continue;
    const inserted = await runCommand('iptables', ['-w', ...insert]);
    if (inserted.code !== 0) throw failed(describe('iptables', inserted));
  }
  // Enabling forwarding must not turn the host into a router; Docker does the same.
  if (!wasForwarding) await runCommand('iptables', ['-w', '-P', 'FORWARD', 'DROP']);
  return true;
}

async function addNftRules(subnet: string, wasForwarding: boolean): Promise<void> {
  const rules = `
    table ip shoal_out
    delete table ip shoal_out
    table ip shoal_out {
      chain forward {
        type filter hook forward priority 0; policy ${wasForwarding ? 'accept' : 'drop'};
        iifname "${BRIDGE}" oifname != "${BRIDGE}" accept
        oifname "${BRIDGE}" ct state established,related accept
        oifname "${BRIDGE}" drop
      }
      chain postrouting {
        type nat hook postrouting priority 100;
        ip saddr ${subnet}.0.0/${PREFIX_BITS} oifname != "${BRIDGE}" masquerade
      }
    }`;
  const result = await runCommand('nft', ['-f', '-'], rules);
  if (result.code === NOT_INSTALLED) throw failed('install iptables or nftables');
  if (result.code !== 0) throw failed(describe('nft', result));
}

const describe = (name: string, { stderr }: CommandResult) => `${name}: ${stderr}`;

const failed = (reason: string) =>
  new SysError({ code: 'LINK_CHANGE_FAILED', output: '' }, `tasks have no egress: ${reason}`);
