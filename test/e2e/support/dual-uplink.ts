/**
 * A site whose nodes have two uplinks. LTE has a smaller MTU, and a carrier-grade NAT with random ports.
 *
 *   cloud ── backbone ─┬─ fibre ── eth0 ──┬─ shop
 *                      └─ lte ─── wwan0 ──┘
 */
import { activeUplink, type UplinkStatus } from '../../../src/model/uplinks.ts';
import { until } from '../../support/until.ts';
import { driver } from './lab.ts';
import { must, type Teardown } from './process.ts';
import { Topology } from './topology.ts';

export const CUTS = ['carrier loss', 'removed route', 'silent drop', 'one-way drop'] as const;
export type Cut = (typeof CUTS)[number];

const UPLINKS = {
  eth0: { router: 'fibre', route: 'via 192.168.1.254', route6: 'via 2001:db8:1::254 metric 1024' },
  wwan0: {
    router: 'lte',
    route: 'via 100.64.0.254 metric 700',
    route6: 'via 2001:db8:2::254 metric 1700',
  },
} as const;
export type UplinkName = keyof typeof UPLINKS;
export const UPLINK_NAMES = Object.keys(UPLINKS) as UplinkName[];
export const UPLINK_FLAGS = ['--uplinks', UPLINK_NAMES.join()];
const WAIT_MS = 120_000;

export interface SiteOptions {
  /** The agent flags of the site's nodes. Default: only `shop`, with `UPLINK_FLAGS`. */
  readonly nodes?: Readonly<Record<string, readonly string[]>>;
  /** The fibre has no NAT, and so carries plain VXLAN. */
  readonly isRouted?: boolean;
  /** The swarm uses IPv6, which no router translates. */
  readonly ipv6?: boolean;
  readonly driver?: typeof driver;
  /** Starts another build of Shoal on all nodes. */
  readonly command?: readonly string[];
}

export class DualUplinkSite {
  readonly lab: Topology;
  readonly #options: SiteOptions;
  readonly #flags: NonNullable<SiteOptions['nodes']>;

  private constructor(
    lab: Topology,
    options: SiteOptions,
    flags: NonNullable<SiteOptions['nodes']>,
  ) {
    this.lab = lab;
    this.#options = options;
    this.#flags = flags;
  }

  /** Builds only the network. The nodes have strict reverse path filtering, as on RHEL. */
  static async build(t: Teardown, options: SiteOptions = {}): Promise<DualUplinkSite> {
    const { nodes = { shop: UPLINK_FLAGS }, isRouted, ipv6 = false } = options;
    const names = Object.keys(nodes);
    const lab = await Topology.build(t, {
      nodes: ['cloud'],
      ipv6,
      sites: {
        fibre: { nodes: names, lan: '192.168.1', ...(!isRouted && { nat: 'port-restricted' }) },
        lte: { nodes: [], lan: '100.64.0', nat: 'symmetric', mtuBytes: 1428 },
      },
    });
    await lab.nft(
      'lte',
      'table inet sources { chain early { type filter hook prerouting priority -300; iifname lan fib saddr . iif oif missing drop; }; }',
    );
    for (const [index, name] of names.entries()) {
      await lab.ip(
        'lte',
        `link add p-${name} up master lan type veth peer name wwan0 netns ${lab.lab.node(name).netns}`,
      );
      await lab.ip(
        name,
        'link set wwan0 up',
        `address add 100.64.0.${index + 1}/24 dev wwan0`,
        `route add default ${UPLINKS.wwan0.route}`,
      );
      if (ipv6)
        await lab.ip(
          name,
          `address add 2001:db8:2::${index + 1}/64 dev wwan0`,
          `route add default ${UPLINKS.wwan0.route6}`,
        );
      await must(
        lab.argvOn(name, [
          'sysctl',
          '-qw',
          ...['all', ...UPLINK_NAMES].map(
            (link) => `net.ipv4.conf.${link}.rp_filter=${link === 'all' ? 0 : 1}`,
          ),
        ]),
      );
    }
    return new DualUplinkSite(lab, options, nodes);
  }

  get nodes(): string[] {
    return Object.keys(this.#flags);
  }

  startAgent(node: string, ...more: readonly string[]): Promise<void> {
    const extraFlags = [...(this.#flags[node] ?? []), ...more];
    const { command } = this.#options;
    return this.lab.lab.startAgent(node, {
      driver: this.#options.driver ?? driver,
      extraFlags,
      ...(command && { command }),
    });
  }

  async formSwarm(): Promise<void> {
    const { lab } = this;
    await Promise.all(['cloud', ...this.nodes].map((node) => this.startAgent(node)));
    const address6 = (node: string) => lab.lab.node(node).address6;
    await lab.init(this.#options.ipv6 ? { AdvertiseAddr: address6('cloud') } : {});
    for (const [node, flags] of Object.entries(this.#flags)) {
      const ipv6 = { AdvertiseAddr: address6(node), RemoteAddrs: [`[${address6('cloud')}]:2377`] };
      // Only a node with uplinks can choose between its two addresses.
      const ipv4 = flags.length === 0 ? { AdvertiseAddr: 'eth0' } : {};
      await lab.join(node, this.#options.ipv6 ? ipv6 : ipv4);
    }
    await lab.untilReady();
  }

  /** Cuts an uplink of all nodes of the site. @returns A function that repairs it. */
  async cut(uplink: UplinkName, how: Cut): Promise<() => Promise<unknown>> {
    const { lab, nodes } = this;
    const { router, route, route6 } = UPLINKS[uplink];
    const setCarrier = (state: string) =>
      lab.ip(router, ...nodes.map((node) => `link set p-${node} ${state}`));
    const setRoute = (verb: string) =>
      Promise.all(
        nodes.map((node) =>
          lab.ip(node, `route ${verb} default ${this.#options.ipv6 ? route6 : route}`),
        ),
      );
    if (how === 'carrier loss') return setCarrier('down').then(() => () => setCarrier('up'));
    if (how === 'removed route') return setRoute('del').then(() => () => setRoute('add'));
    await lab.drop(
      router,
      'forward',
      'iifname wan',
      ...(how === 'silent drop' ? ['oifname wan'] : []),
    );
    return () => lab.allow(router);
  }

  async uplinks(node = 'shop'): Promise<UplinkStatus[]> {
    const status = await this.lab.call(node, 'GET', '/shoal/v1/status');
    return (status as { uplinks?: UplinkStatus[] }).uplinks ?? [];
  }

  /** Waits until the uplink is in use and has replies. */
  async untilOn(uplink: UplinkName, node = 'shop', timeoutMs = WAIT_MS): Promise<void> {
    await until(`${node} uses ${uplink}`, timeoutMs, async () => {
      const uplinks = (await this.uplinks(node)).filter(({ state }) => state === 'working');
      return activeUplink({ uplinks, switches: 0 }) === uplink;
    });
  }

  /** Counts the Ethernet frames of both directions. */
  async bytesOn(uplink: UplinkName, node = 'shop'): Promise<number> {
    const [{ stats64 }] = JSON.parse(
      await this.lab.on(node, 'ip', '-s', '-j', 'link', 'show', uplink),
    );
    return stats64.rx.bytes + stats64.tx.bytes;
  }
}
