/**
 * Scripts that build the network. The laptop's bridge is the internet, and each uplink of a shop is a NAT router in a
 * namespace of the laptop, with a rate limit in both directions.
 */
import { LAPTOP } from '../life/names.ts';
import {
  addressOf,
  type Layout,
  NEIGHBOUR_MTU_BYTES,
  type NodeName,
  type Shop,
  type Site,
  SUBNETS,
  siteOf,
} from './names.ts';

export interface Uplink {
  /** Names the router's namespace, and the laptop's end of its cable. */
  readonly router: string;
  readonly subnet: string;
  readonly publicAddress: string;
  /** The interface of each node, and the other end of that cable. */
  readonly device: string;
  readonly cable: string;
}

const WIRED = { device: 'eth0', cable: 'wire' } as const;

/** The first uplink's router is also the switch of the shop's LAN, and the host of its clients. */
export const UPLINKS: Readonly<Record<Shop, readonly [Uplink, ...Uplink[]]>> = {
  berlin: [
    { router: 'berlin-fibre', subnet: SUBNETS.berlin, publicAddress: '192.0.2.201', ...WIRED },
    {
      router: 'berlin-lte',
      subnet: '100.64.0',
      publicAddress: '192.0.2.202',
      device: 'wwan0',
      cable: 'modem',
    },
  ],
  paris: [{ router: 'paris-dsl', subnet: SUBNETS.paris, publicAddress: '192.0.2.203', ...WIRED }],
};

export const uplinksOf = (site: Site): readonly Uplink[] => (site === 'cloud' ? [] : UPLINKS[site]);

export const LINK_BYTES_PER_SECOND = 125_000;

const gatewayOf = ({ subnet }: Uplink) => `${subnet}.254`;
/** In the layout `vlans`, the lower half of berlin's subnet has this gateway, on a bridge of its own. */
const VLAN = { node: 'berlin1', bridge: 'vlan', gateway: `${SUBNETS.berlin}.126` } as const;
const [FIBRE, METERED] = UPLINKS.berlin as readonly [Uplink, Uplink];
const isSplit = (uplink: Uplink, layout: Layout) => uplink === FIBRE && layout === 'vlans';
const isInVlan = (node: NodeName, uplink: Uplink, layout: Layout) =>
  isSplit(uplink, layout) && node === VLAN.node;
const prefixOf = (uplink: Uplink, layout: Layout) => (isSplit(uplink, layout) ? 25 : 24);

/** A bridge otherwise has the MAC of one of its ports, which a power cut removes. */
const BRIDGE_MAC = '02:00:00:00:01:00';

export const PREPARE_INTERNET = `sysctl -qw net.ipv4.ip_forward=0; ip link set lan address ${BRIDGE_MAC}`;

/** The sizes of a full packet of the neighbours' overlays, with any encapsulation. */
const MARKED_BYTES = `${NEIGHBOUR_MTU_BYTES + 40}-${NEIGHBOUR_MTU_BYTES + 200}`;

const ADD_VLAN = `ip link add ${VLAN.bridge} up address ${BRIDGE_MAC} type bridge
ip address add ${VLAN.gateway}/25 dev ${VLAN.bridge}`;

/** A carrier does not connect its subscribers to each other, so only a wired uplink is a LAN. */
export const addRouter = (uplink: Uplink, layout: Layout) => `
  ip netns add ${uplink.router}
  ip link add ${uplink.router} up master lan type veth peer name wan netns ${uplink.router}
  ip netns exec ${uplink.router} sh -e <<'END'
ip link set lo up; ip link set wan up; ip address add ${uplink.publicAddress}/24 dev wan
ip link add lan up address ${BRIDGE_MAC} type bridge; ip address add ${gatewayOf(uplink)}/${prefixOf(uplink, layout)} dev lan
${isSplit(uplink, layout) ? ADD_VLAN : ''}
sysctl -qw net.ipv4.ip_forward=1
nft 'table ip router {
  chain outage { }
  chain postrouting { type nat hook postrouting priority 100; oifname wan masquerade; }
  chain forward { type filter hook forward priority 0; iifname wan jump outage; oifname wan jump outage; iifname wan ct state new drop; }
  counter marked { }
  counter tunnelled { }
  chain measure {
    type filter hook forward priority 1
    udp sport 4789 ip length ${MARKED_BYTES} counter name marked accept
    udp dport 4789 ip length ${MARKED_BYTES} counter name marked
    tcp sport 7946 counter name tunnelled accept
    tcp dport 7946 counter name tunnelled
  }
  chain input { type filter hook input priority 0; iifname wan drop; }
}'
END`;

export function limitRate({ router }: Uplink): string {
  const limit = `root tbf rate ${LINK_BYTES_PER_SECOND}bps burst 16kb latency 100ms`;
  return `tc qdisc add dev ${router} ${limit}; tc -n ${router} qdisc add dev wan ${limit}`;
}

/** The failure is silent: the nodes keep their carrier and their routes. */
export const setLoss = ({ router }: Uplink, percent: number) =>
  `ip netns exec ${router} nft 'flush chain ip router outage
    ${percent > 0 ? `add rule ip router outage numgen random mod 100 <= ${percent - 1} drop` : ''}'`;

/** Prints the counters `marked` and `tunnelled` of berlin's LTE link as JSON. */
export const READ_METER = `ip netns exec ${METERED.router} nft -j list counters table ip router`;

/** At the next boot, the interface that this file names gets its address only after the agent has started. */
export const LATE_DEVICE_FILE = '/etc/late-device';
const LATE_SECONDS = 15;

/** Runs on a node at each boot. Fixed MACs keep the neighbours' ARP entries valid. */
export function configureInterfaces(node: NodeName, layout: Layout): string {
  const number = node.at(-1);
  const uplinks = uplinksOf(siteOf(node));
  const addUplink = (uplink: Uplink, index: number) => {
    const { device, cable, subnet } = uplink;
    const addModem = `ip link add ${device} up address 02:00:00:00:02:0${number} type veth peer name ${cable}
      ip link set ${cable} up`;
    const address = index === 0 ? addressOf(node) : `${subnet}.${number}`;
    const gateway = isInVlan(node, uplink, layout) ? VLAN.gateway : gatewayOf(uplink);
    return `${index > 0 ? addModem : ''}
      lease() {
        ip address add ${address}/${prefixOf(uplink, layout)} dev ${device}
        ip route add default via ${gateway} metric ${100 * (index + 1)}
      }
      if [ "$late" != ${device} ]; then lease; else
        (until [ -S /run/shoal/docker.sock ]; do sleep 1; done; sleep ${LATE_SECONDS}; lease) &
      fi`;
  };
  const inCloud = `ip address add ${addressOf(node)}/24 dev eth0; ip route add default via ${LAPTOP}`;
  return `late=$(cat ${LATE_DEVICE_FILE} 2>/dev/null || true); rm -f ${LATE_DEVICE_FILE}
    ip link set eth0 address 02:00:00:00:00:0${number}; ip address flush dev eth0 scope global
    ${uplinks.map(addUplink).join('\n') || inCloud}`;
}

/** Moves a cable's end from the laptop to its router, where the kernel may not have removed its predecessor yet. */
export function plugIntoRouter(
  node: NodeName,
  uplink: Uplink,
  layout: Layout,
  end: string,
): string {
  const { router, device } = uplink;
  const bridge = isInVlan(node, uplink, layout) ? VLAN.bridge : 'lan';
  return `
  ip -n ${router} link del ${end} 2>/dev/null || true
  ip link set ${end} netns ${router}; ip -n ${router} link set ${end} master ${bridge} up
  ${device === WIRED.device ? '' : `ip -n ${router} link set ${end} type bridge_slave isolated on`}`;
}

/** Prefixes a command on the laptop, so that it runs on a site's LAN. */
export const atSite = (site: Site) =>
  site === 'cloud' ? '' : `ip netns exec ${UPLINKS[site][0].router}`;
