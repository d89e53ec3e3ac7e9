import { attempt } from '../../../base/attempt.ts';
import { OperationQueue } from '../../../base/io/operation-queue.ts';
import { withoutPrefix } from '../../../base/ip-address.ts';
import {
  address6Of,
  addressOf,
  BRIDGE_ADDRESS6,
  chooseSubnet,
  egressSubnet,
  findOverlap,
  portCountOf,
} from '../../../model/egress-subnet.ts';
import {
  addVeth,
  configureEgressLink,
  egressMacOf,
  findEgressLink,
  findLink,
  freeLinkName,
  linkNames,
  listAddresses,
  listLinks,
  netnsIdentity,
  netnsPathOfPid,
  omitLinkLocal,
  removeLinks,
  routeMulticast,
  SysError,
  secondAddressOf,
  setEgressMtu,
  setLink,
  withNetlink,
} from '../../io/index.ts';
import {
  EGRESS_BRIDGE,
  type EgressFacts,
  egressItems,
  namedEgressItems,
} from '../core/egress-items.ts';
import { EGRESS_LINKS_PREFIX } from '../core/guard-items.ts';
import { createIpv6Problem, planIpv6 } from '../core/ipv6-egress.ts';
import type { BridgePort } from '../core/reach-items.ts';
import {
  hasIpv6Address,
  reachedByHost,
  readFamily,
  readIpv6,
  readOverlaps,
  UPLINKS_MAX,
} from './egress-facts.ts';
import { needsPolicy } from './firewalld.ts';
import type { HostState } from './host-state.ts';
import type { HostReader } from './kernel-items.ts';
import { hasNftables, hasNftSampling } from './nftables.ts';

export const EGRESS_OWNER = 'egress';
const OWNER = EGRESS_OWNER;
/** Ports are numbered; a namespace's addresses follow from its port's number. */
const portName = (number: number) => `${EGRESS_LINKS_PREFIX}${number}`;
const portNumber = (name: string) => Number(name.slice(EGRESS_LINKS_PREFIX.length));
export const isEgressPort = (name: string) => name === portName(portNumber(name));
const portOwner = (number: number) => `${OWNER}:${number}`;
/** The pause between two checks grows with the routing tables, so that large ones are read less often. */
const CHECK_PAUSE_MS_PER_ROUTE = 50;
const ROUTES_WITHOUT_PAUSE = 200;
/** The MTU of the bridge and its ports. */
const LINK_MTU_BYTES = 1500;
const PORTS_PER_LISTING = 32;

export interface EgressOptions {
  /** `subnet` is set if the operator has chosen a subnet. */
  readonly subnet?: string | undefined;
  /** Returns the subnets and addresses that the swarm uses or reserves. */
  avoided(): readonly string[];
  /** Tasks must not enter these links of the host to overlays through the bridge. */
  readonly overlayLinks: readonly string[];
}

/** Describes a namespace on the bridge. The alias of its port holds the pid, for the next process. */
interface Member {
  readonly pid: number;
  readonly identity: string;
  /** The name of the link inside the namespace. */
  readonly name: string;
}

interface Reservation {
  readonly number: number;
  readonly member: Member;
  readonly subnet: string;
}

interface Namespace {
  readonly netns: string;
  readonly netnsId: string;
}

/**
 * Lets tasks reach networks outside the overlays, through a bridge whose traffic is masqueraded with the node's
 * address. Tasks cannot be reached through it, nor reach each other.
 *
 * The bridge is made for the first task. Nothing about tasks is stored: the number in a port's name gives the addresses
 * and its alias gives the task, so `adopt` finds all in the kernel.
 */
export class EgressBridge {
  /** `subnet` is `undefined` before the first task. */
  subnet: string | undefined;
  /** Sentences about what tasks cannot reach on this host. */
  notes: readonly string[] = [];
  /** The gateways, and the routes of policy routing, that overlap the subnet. */
  hiddenRoutes: readonly string[] = [];
  readonly #host: HostState;
  readonly #options: EgressOptions;
  /** The key is the number of the port. */
  readonly #members = new Map<number, Member>();
  /** These members wait to be admitted, so the repair of an earlier task's port must not connect them. */
  readonly #held = new Set<number>();
  /** Serializes all changes. */
  readonly #changes = new OperationQueue();
  #reservedPorts: EgressFacts['reservedPorts'] = { tcp: [], udp: [] };
  #freePorts: number[] = [];
  /** Once this is true it stays so, because tasks keep their addresses. */
  #hasIpv6 = false;
  /** Keeps its value while nft is absent, so that the table in the kernel stays up to date. */
  #hasSampling = false;
  #nextRouteCheckMs = 0;
  #coveredGateways: NonNullable<EgressFacts['coveredGateways']> = [];
  /** The MTUs of the tasks' default routes, by gateway. `undefined` stands for the MTU of the link. */
  readonly #mtus = new Map<string, number | undefined>();

  constructor(host: HostState, options: EgressOptions) {
    this.#host = host;
    this.#options = options;
  }

  /** Sets the ports that masquerading does not give to tasks. */
  reservePorts(ports: EgressFacts['reservedPorts']): void {
    if (JSON.stringify(ports) === JSON.stringify(this.#reservedPorts)) return;
    this.#reservedPorts = ports;
    if (this.subnet !== undefined) void this.#declare();
  }

  /**
   * Takes over an earlier process's bridge and its tasks. A bridge without tasks is removed, so its subnet is chosen
   * anew.
   */
  adopt(): Promise<void> {
    return this.#changes.run(async () => {
      const subnet = await findBridgeSubnet();
      const links = await withNetlink(undefined, listLinks);
      const ports = links.filter(({ name }) => isEgressPort(name));
      // The ports of a bridge that was deleted meanwhile keep its subnet.
      this.subnet = ports.length === 0 ? undefined : (subnet ?? this.#recordedSubnet());
      if (this.subnet === undefined) {
        await this.#close();
        return removeEgressBridge(this.#host);
      }
      for (const { name, alias } of ports) await this.#adoptMember(portNumber(name), Number(alias));
      await this.#declare();
      await Promise.all(ports.map(({ name }) => this.#declarePort(portNumber(name))));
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
    return this.#changes.run(async () => {
      const reserved = await this.#reserve(netns, overlayCount);
      if (reserved !== undefined) await this.#plugIn(reserved);
    });
  }

  /**
   * Connects a namespace whose programs are already running. `findPorts` knows its port before the link exists, so that
   * `admit` can restrict it first. If that returns false, the namespace does not join.
   *
   * @throws The errors of `join`.
   */
  async joinRunning(
    netns: string,
    overlayCount: number,
    admit: () => Promise<boolean>,
  ): Promise<void> {
    const reserved = await this.#changes.run(async () => {
      const one = (await hasPort(netns)) ? undefined : await this.#reserve(netns, overlayCount);
      if (one === undefined) return undefined;
      this.#held.add(one.number);
      this.#members.set(one.number, one.member);
      return one;
    });
    if (reserved === undefined) return;
    const isAdmitted = await admit();
    await this.#changes.run(async () => {
      this.#held.delete(reserved.number);
      this.#members.delete(reserved.number);
      if (!isAdmitted) return;
      // `adopt` removes a bridge without ports.
      if (this.subnet !== reserved.subnet) throw noEgress('the bridge was removed');
      await this.#plugIn(reserved);
    });
  }

  /** Returns the port of each namespace, or `undefined` for one that has not joined or is gone. */
  findPorts(namespaces: readonly Namespace[]): Promise<(BridgePort | undefined)[]> {
    return this.#changes.run(async () => namespaces.map((one) => this.#findPort(one)));
  }

  /** Resolves when no change is under way. */
  idle(): Promise<void> {
    return this.#changes.idle();
  }

  /** Chooses a port for a namespace, unless it has joined. */
  async #reserve(netns: string, overlayCount: number): Promise<Reservation | undefined> {
    const pid = pidOf(netns);
    if (pid === undefined || (await withNetlink(netns, findEgressLink))) return undefined;
    if (await this.#shouldMove()) await this.#close();
    if (this.subnet === undefined && !(await hasNftables()))
      throw noEgress('install nftables', { missingTool: 'nftables' });
    const subnet = this.subnet ?? (await this.#open());
    if (this.#freePorts.length === 0) this.#freePorts = this.#findFreePorts(subnet);
    const number = this.#freePorts.shift();
    if (number === undefined)
      throw noEgress(`${subnet} has room for ${portCountOf(subnet)} namespaces, and is full`);
    const name = freeLinkName(netns, 'eth', overlayCount);
    return { number, subnet, member: { pid: Number(pid), identity: netnsIdentity(netns), name } };
  }

  async #plugIn({ number, member, subnet }: Reservation): Promise<void> {
    // The port of an earlier task may still be declared, and the new one would count as its repair.
    this.#host.release(portOwner(number));
    await this.#connect(number, member, subnet);
    this.#members.set(number, member);
    const error = await this.#declarePort(number);
    if (error !== undefined) throw noEgress(error);
  }

  /**
   * Chooses the subnet and declares the bridge. An item that cannot be applied now is tried again, and is a problem of
   * the node meanwhile.
   */
  async #open(): Promise<string> {
    const { subnet: chosen, avoided } = this.#options;
    const subnet = chosen ?? chooseSubnet([...avoided(), ...(await reachedByHost())]);
    if (subnet === undefined)
      throw noEgress(
        'the host uses all subnets that Shoal tries; choose one with --outside-subnet',
      );
    this.subnet = subnet;
    await this.#declare();
    return subnet;
  }

  async #close(): Promise<void> {
    this.subnet = undefined;
    await this.#host.want(OWNER, []);
    this.#host.setLimitation(OWNER, undefined);
    this.#freePorts = [];
    this.#nextRouteCheckMs = 0;
  }

  /** A bridge without tasks leaves a subnet that has come to overlap something, if another one is free. */
  async #shouldMove(): Promise<boolean> {
    const { subnet: chosen, avoided } = this.#options;
    if (this.subnet === undefined || chosen !== undefined) return false;
    if (findOverlap(this.subnet, [...avoided(), ...this.hiddenRoutes]) === undefined) return false;
    if (this.#members.values().some(isAlive) || linkNames(undefined).some(isEgressPort))
      return false;
    return chooseSubnet([...avoided(), ...(await reachedByHost())]) !== undefined;
  }

  #declare(): Promise<unknown> {
    const topics = ['links', 'routes', 'sysctls', 'rules', 'chains'] as const;
    return this.#host.follow(OWNER, topics, (kernel) => this.#derive(kernel));
  }

  async #derive(kernel: HostReader) {
    const subnet = this.subnet;
    if (subnet === undefined) return [];
    await this.#checkRoutes(kernel, subnet);
    if (await hasNftables()) this.#hasSampling = await hasNftSampling();
    const recorded = this.#host.recorded(OWNER);
    const hadIpv6 = this.#hasIpv6;
    const wantsIpv6 = hadIpv6 || recorded.some(isIpv6Rule) || hasIpv6Address();
    const ipv6 = wantsIpv6 ? readIpv6(kernel, recorded) : undefined;
    const { obstacle, isHostWide = false } = ipv6 ? planIpv6(ipv6) : {};
    const isReported = ipv6 && obstacle && (await hasNftables());
    const problem = isReported ? createIpv6Problem(`egress_failing/${obstacle}`, ipv6) : undefined;
    this.#host.setLimitation(OWNER, problem && kernel.defaultRoute(true) ? problem : undefined);
    this.#hasIpv6 = wantsIpv6 && obstacle === undefined;
    if (this.#hasIpv6 && !hadIpv6)
      for (const [number, member] of this.#members)
        void this.#changes.run(() => this.#addIpv6(number, member));
    this.#followMtu(kernel, gatewayOf(subnet));
    if (this.#hasIpv6) this.#followMtu(kernel, BRIDGE_ADDRESS6);
    const families = [];
    for (const isV6 of this.#hasIpv6 ? [false, true] : [false])
      families.push(
        await readFamily(kernel, isV6, recorded, this.#options.overlayLinks, isV6 && isHostWide),
      );
    const isFull = families.some(({ closedLinks }) => closedLinks?.length === UPLINKS_MAX);
    this.notes = [
      ...(problem ? [`On this host ${problem.text}. Remedy: ${problem.remedy}.`] : []),
      ...(isFull
        ? [
            `Tasks reach only what is behind ${UPLINKS_MAX} links, those of the default route first: enable forwarding on this host for the others.`,
          ]
        : []),
    ];
    return egressItems({
      subnet,
      bridgeMac: egressMacOf(addressOf(subnet, 0)),
      hasSampling: this.#hasSampling,
      hasFirewalld: needsPolicy(
        EGRESS_BRIDGE,
        recorded.some(({ kind }) => kind === 'firewalld'),
      ),
      coveredGateways: this.#coveredGateways,
      reservedPorts: this.#reservedPorts,
      families,
    });
  }

  async #checkRoutes(kernel: HostReader, subnet: string): Promise<void> {
    if (performance.now() < this.#nextRouteCheckMs) return;
    const { hidden, gateways, routeCount } = await readOverlaps(
      kernel,
      subnet,
      this.#host.recorded(OWNER),
    );
    if (hidden.join() !== this.hiddenRoutes.join()) this.#freePorts = [];
    this.hiddenRoutes = hidden;
    this.#coveredGateways = gateways;
    this.#nextRouteCheckMs =
      performance.now() + (routeCount - ROUTES_WITHOUT_PAUSE) * CHECK_PAUSE_MS_PER_ROUTE;
  }

  /** Gives the tasks' default routes the MTU of the host's, so that even the first large datagram is fragmented to fit. */
  #followMtu(kernel: HostReader, gateway: string): void {
    const uplinkBytes = kernel.defaultRoute(gateway.includes(':'))?.mtuBytes;
    if (uplinkBytes === undefined) return;
    const mtuBytes = uplinkBytes < LINK_MTU_BYTES ? uplinkBytes : undefined;
    if (this.#mtus.has(gateway) && this.#mtus.get(gateway) === mtuBytes) return;
    this.#mtus.set(gateway, mtuBytes);
    void this.#changes.run(async () => {
      for (const member of this.#members.values()) {
        if (!isAlive(member)) continue;
        // The task may end meanwhile.
        await withNetlink(netnsPathOfPid(member.pid), (netlink) =>
          setEgressMtu(netlink, gateway, mtuBytes),
        ).catch(() => {});
      }
    });
  }

  #recordedSubnet(): string | undefined {
    const rules = this.#host.recorded(OWNER).filter((item) => item.kind === 'rule');
    return rules.find(({ isV6, to }) => !isV6 && to !== undefined)?.to;
  }

  /** A crash may have left a port without its alias, and a pid may have been reused. Such a port is not made again. */
  async #adoptMember(number: number, pid: number): Promise<void> {
    if (!(pid > 0) || this.subnet === undefined) return;
    const netns = netnsPathOfPid(pid);
    const link = await withNetlink(netns, findEgressLink).catch(() => undefined);
    if (link?.mac === egressMacOf(addressOf(this.subnet, number)))
      this.#members.set(number, { pid, identity: netnsIdentity(netns), name: link.name });
  }

  #findPort({ netns, netnsId }: Namespace): BridgePort | undefined {
    const subnet = this.subnet;
    if (subnet === undefined) return undefined;
    // A namespace can outlive the process that it is known by, and the kernel reuses identities.
    const isSame = (member: Member) =>
      member.identity === netnsId && (netnsPathOfPid(member.pid) === netns || isAlive(member));
    const [number] = this.#members.entries().find(([, member]) => isSame(member)) ?? [];
    if (number === undefined) return undefined;
    const cidr = addressOf(subnet, number);
    return {
      name: portName(number),
      addresses: [withoutPrefix(cidr), secondAddressOf(cidr)],
      address6: withoutPrefix(address6Of(number)),
    };
  }

  #declarePort(number: number): Promise<string | undefined> {
    const name = portName(number);
    const recreate = () => this.#changes.run(() => this.#reconnect(number));
    return this.#host.want(portOwner(number), [
      { kind: 'link', name, portOf: EGRESS_BRIDGE, recreate },
    ]);
  }

  /** Creates a deleted port again. @returns False if the port has disappeared together with its namespace. */
  async #reconnect(number: number): Promise<boolean> {
    if (this.#held.has(number)) return false;
    const member = this.#members.get(number);
    if (member === undefined || this.subnet === undefined || !isAlive(member)) {
      this.#members.delete(number);
      return false;
    }
    if (!linkNames(undefined).includes(portName(number)))
      await this.#connect(number, member, this.subnet);
    return true;
  }

  /** The port stays down until it is declared. */
  async #connect(number: number, member: Member, subnet: string): Promise<void> {
    const { pid, name } = member;
    const netns = netnsPathOfPid(pid);
    const cidr = addressOf(subnet, number);
    await withNetlink(undefined, async (netlink) => {
      const port = portName(number);
      await addVeth(netlink, { name: port }, { name, mac: egressMacOf(cidr) }, netns);
      await Promise.all([
        setLink(netlink, { name: port, alias: String(pid) }),
        omitLinkLocal(netlink, port),
      ]);
    });
    const gateway = gatewayOf(subnet);
    await withNetlink(netns, (netlink) =>
      configureEgressLink(netlink, name, cidr, gateway, this.#mtus.get(gateway)),
    );
    if (this.#hasIpv6) await this.#addIpv6(number, member);
    // Best effort: after a failure, the namespace's multicast takes this link.
    await routeMulticast(netns).catch(() => {});
  }

  /** Ignores errors, because the task may have disabled IPv6, or ended. */
  async #addIpv6(number: number, member: Member): Promise<void> {
    if (!isAlive(member)) return;
    await withNetlink(netnsPathOfPid(member.pid), (netlink) =>
      configureEgressLink(
        netlink,
        member.name,
        address6Of(number),
        BRIDGE_ADDRESS6,
        this.#mtus.get(BRIDGE_ADDRESS6),
      ),
    ).catch(() => {});
  }

  /** Returns the lowest unused port numbers. It finds several at once, because listing many links is slow. */
  #findFreePorts(subnet: string): number[] {
    const links = new Set(linkNames(undefined));
    const free: number[] = [];
    for (let n = 1; n <= portCountOf(subnet) && free.length < PORTS_PER_LISTING; n++) {
      const member = this.#members.get(n);
      const cidr = addressOf(subnet, n);
      const addresses = [withoutPrefix(cidr), secondAddressOf(cidr)];
      if (addresses.some((one) => this.hiddenRoutes.includes(`${one}/32`))) continue;
      if (!links.has(portName(n)) && !(member && isAlive(member))) free.push(n);
    }
    return free;
  }
}

const gatewayOf = (subnet: string) => withoutPrefix(addressOf(subnet, 0));

const isIpv6Rule = (item: { kind: string; isV6?: boolean }) => item.kind === 'rule' && item.isV6;

const isAlive = ({ pid, identity }: Member) => hasIdentity(netnsPathOfPid(pid), identity);

const pidOf = (netns: string) => /^\/proc\/(\d+)\/ns\/net$/.exec(netns)?.[1];

/** A task may have changed its link beyond recognition, but not the alias of its port. */
async function hasPort(netns: string): Promise<boolean> {
  if (await withNetlink(netns, findEgressLink)) return true;
  const links = await withNetlink(undefined, listLinks);
  return links.some(({ name, alias }) => isEgressPort(name) && alias === pidOf(netns));
}

function hasIdentity(netns: string, identity: string): boolean {
  return attempt(() => netnsIdentity(netns)) === identity;
}

export function findBridgeSubnet(): Promise<string | undefined> {
  return withNetlink(undefined, async (netlink) => {
    const bridge = await findLink(netlink, EGRESS_BRIDGE);
    const [first] = bridge === undefined ? [] : await listAddresses(netlink, bridge.index);
    return first === undefined || first.includes(':') ? undefined : egressSubnet(first);
  });
}

/** Deletes a bridge that no owner wants, with its ports and its firewall rules. */
export async function removeEgressBridge(host: HostState): Promise<void> {
  const subnet = await findBridgeSubnet();
  const links = linkNames(undefined).filter((name) => name === EGRESS_BRIDGE || isEgressPort(name));
  if (links.length > 0) await withNetlink(undefined, (netlink) => removeLinks(netlink, links));
  if (subnet !== undefined) await host.discard(namedEgressItems());
}

const noEgress = (reason: string, cause: { missingTool?: string } = {}) =>
  new SysError(
    { code: 'LINK_CHANGE_FAILED', output: '', ...cause },
    `tasks have no egress: ${reason}`,
  );
