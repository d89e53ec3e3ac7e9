import { runCommand } from './command.js';
import {
  addEgressRules,
  type EgressNetwork,
  noEgress,
  removeEgressRules,
} from './egress-firewall.js';
import { configureLink, deleteLink, linkAddress4 } from './link.js';
import { findAddress4, setAddress } from './netlink/addresses.js';
import {
  addAlternativeName,
  addBridge,
  addVeth,
  isolatePort,
  type Link,
  listLinks,
  omitLinkLocal,
  setLink,
} from './netlink/links.js';
import { LOCAL_TABLE, MAIN_TABLE, setRoute } from './netlink/routes.js';
import { ignoring, type Netlink, withNetlink } from './netlink/socket.js';
import { freeLinkName, linkNames } from './netns.js';

/** In the agent's namespace. Its ports are isolated from each other. */
export const EGRESS_BRIDGE = 'shoal-out';
const BRIDGE = EGRESS_BRIDGE;
/** Bridge ports are numbered; a namespace's address follows from its port's number. */
const PORT_PREFIX = 'shoal-o';
/** Matches the bridge and its ports. The host receives frames to link-local MACs (01:80:c2:…) on the port itself. */
export const EGRESS_LINKS_PREFIX = PORT_PREFIX;
/** The alternative name of the `ethN` inside a namespace. Releases up to 0.2 gave the link only this name. */
const ALTERNATIVE_NAME = 'out0';
/** Of the MACs of `macOf`; 0xac is 172. */
const MAC_PREFIX = '02:53:ac:';
/** Higher than usual, so that any other default route of the namespace takes precedence. */
const METRIC = 500;
/** Candidates for the bridge's subnet; the first one without a route on the host is used. */
const SUBNETS = Array.from({ length: 14 }, (_, i) => `172.${31 - i}`);
const PREFIX_BITS = 16;
const EGRESS_NAMESPACES_MAX = 4_096;
const PORTS_PER_LISTING = 32;

/**
 * Egress of tasks to networks outside the overlay: a bridge whose traffic is masqueraded with the
 * node's address. Tasks cannot be reached through it, nor reach each other.
 */
export class EgressBridge {
  /** Serializes all changes. */
  #queue: Promise<unknown> = Promise.resolve();
  /** First two bytes of the subnet. */
  #subnet: string | undefined;
  #freePorts: number[] = [];
  readonly #nodePorts: readonly number[];

  /** @param nodePorts UDP ports of the agent, which tasks do not get as source ports. */
  constructor(nodePorts: readonly number[]) {
    this.#nodePorts = nodePorts;
  }

  /** Brings the rules of a previous agent's bridge up to date, for the tasks that it started. @throws As `join`. */
  adopt(): Promise<void> {
    return this.#enqueue(async () => {
      if ((await existingSubnet()) !== undefined) await this.#open();
    });
  }

  /**
   * Connects a namespace to the bridge; idempotent.
   *
   * @param netns `/proc/PID/ns/net`.
   * @param overlayCount The names from `eth0` that are left to overlays. As in Docker, the link gets the next free one.
   * @throws SysError LINK_CHANGE_FAILED, SYS_CALL_FAILED
   */
  join(netns: string, overlayCount = 0): Promise<void> {
    return this.#enqueue(() => this.#join(netns, overlayCount));
  }

  /** Deletes the bridge and its firewall rules. */
  async remove(): Promise<void> {
    await this.#queue;
    this.#subnet = undefined;
    const subnet = await existingSubnet();
    if (subnet === undefined) return;
    await deleteLink(undefined, BRIDGE);
    await removeEgressRules(networkOf(subnet));
  }

  #enqueue(change: () => Promise<void>): Promise<void> {
    const done = this.#queue.then(change);
    this.#queue = done.catch(() => undefined);
    return done;
  }

  /** After a failure the next call tries again. */
  async #open(): Promise<string> {
    this.#subnet ??= await openBridge(this.#nodePorts);
    return this.#subnet;
  }

  async #join(netns: string, overlayCount: number): Promise<void> {
    const [, pid] = /^\/proc\/(\d+)\/ns\/net$/.exec(netns) ?? [];
    if (pid === undefined || (await withNetlink(netns, findEgressLink))) return;
    const subnet = await this.#open();
    if (this.#freePorts.length === 0) this.#freePorts = freePorts();
    const number = this.#freePorts.shift();
    if (number === undefined)
      throw noEgress(`the limit of ${EGRESS_NAMESPACES_MAX} namespaces is reached`);
    const port = `${PORT_PREFIX}${number}`;
    const name = freeLinkName(netns, 'eth', overlayCount);
    const host = number + 1;
    const address = `${subnet}.${host >> 8}.${host & 255}`;
    await withNetlink(undefined, async (netlink) => {
      const end = { name: port, master: netlink.indexOf(BRIDGE) };
      await addVeth(netlink, end, { name, mac: macOf(address) }, netns);
      await Promise.all([isolatePort(netlink, port), omitLinkLocal(netlink, port)]);
      await setLink(netlink, { name: port, isUp: true });
    });
    await withNetlink(netns, async (netlink) => {
      const link = netlink.indexOf(name);
      const gateway = `${subnet}.0.1`;
      await Promise.all([
        setAddress(netlink, link, `${address}/${PREFIX_BITS}`),
        addAlternativeName(netlink, link, ALTERNATIVE_NAME),
        setLink(netlink, { name, isUp: true }),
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

/** Returns a namespace's address on the bridge, or `undefined` if it has not joined. */
export function findEgressAddress(netns: string): Promise<string | undefined> {
  return withNetlink(netns, async (netlink) => {
    const link = await findEgressLink(netlink);
    return link && findAddress4(netlink, link.index);
  });
}

/** The link is recognized by its MAC, because its name varies, and older kernels have no alternative names. */
export async function findEgressLink(netlink: Netlink): Promise<Link | undefined> {
  const links = await listLinks(netlink);
  return links.find(({ name, mac }) => name === ALTERNATIVE_NAME || mac?.startsWith(MAC_PREFIX));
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
async function openBridge(nodePorts: readonly number[]): Promise<string> {
  const existing = await existingSubnet();
  const subnet = existing ?? (await freeSubnet());
  if (existing === undefined) {
    const bridge = { name: BRIDGE, mac: macOf(`${subnet}.0.1`) };
    await withNetlink(undefined, (netlink) => addBridge(netlink, bridge)).catch(ignoring('EEXIST'));
    await configureLink(undefined, { name: BRIDGE, addresses: [`${subnet}.0.1/${PREFIX_BITS}`] });
  }
  await addEgressRules(networkOf(subnet), nodePorts);
  return subnet;
}

function networkOf(subnet: string): EgressNetwork {
  return { bridge: BRIDGE, subnet: `${subnet}.0.0/${PREFIX_BITS}` };
}

async function existingSubnet(): Promise<string | undefined> {
  return /^(172\.\d+)\.0\.1$/.exec((await linkAddress4(undefined, BRIDGE)) ?? '')?.[1];
}

async function freeSubnet(): Promise<string> {
  const { stdout } = await runCommand('ip', ['-o', '-4', 'route', 'show', 'table', 'all']);
  const free = SUBNETS.find((subnet) => !new RegExp(`(?:^|\\s)${subnet}\\.`, 'm').test(stdout));
  if (free === undefined) throw noEgress('no free subnet between 172.18.0.0/16 and 172.31.0.0/16');
  return free;
}
