/**
 * Scripts that build the network. The laptop's bridge is the internet, and each uplink of a shop is a NAT router in a
 * namespace of the laptop, with a rate limit in both directions.
 */
import { LAPTOP } from '../life/names.js';
import { addressOf, type NodeName, type Shop, type Site, SUBNETS, siteOf } from './names.js';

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
/** A bridge otherwise has the MAC of one of its ports, which a power cut removes. */
const BRIDGE_MAC = '02:00:00:00:01:00';

export const PREPARE_INTERNET = `sysctl -qw net.ipv4.ip_forward=0; ip link set lan address ${BRIDGE_MAC}`;

/** A carrier does not connect its subscribers to each other, so only a wired uplink is a LAN. */
export const addRouter = (uplink: Uplink) => `
  ip netns add ${uplink.router}
  ip link add ${uplink.router} up master lan type veth peer name wan netns ${uplink.router}
  ip netns exec ${uplink.router} sh -e <<'END'
ip link set lo up; ip link set wan up; ip address add ${uplink.publicAddress}/24 dev wan
ip link add lan up address ${BRIDGE_MAC} type bridge; ip address add ${gatewayOf(uplink)}/24 dev lan
sysctl -qw net.ipv4.ip_forward=1
nft 'table ip router {
  chain outage { }
  chain postrouting { type nat hook postrouting priority 100; oifname wan masquerade; }
  chain forward { type filter hook forward priority 0; iifname wan jump outage; oifname wan jump outage; iifname wan ct state new drop; }
  chain input { type filter hook input priority 0; iifname wan drop; }
}'
END`;

export function limitRate({ router }: Uplink): string {
  const limit = `root tbf rate ${LINK_BYTES_PER_SECOND}bps burst 16kb latency 100ms`;
  return `tc qdisc add dev ${router} ${limit}; tc -n ${router} qdisc add dev wan ${limit}`;
}

/** The failure is silent: the nodes keep their carrier and their routes. */
export const setOutage = ({ router }: Uplink, isDown: boolean) =>
  `ip netns exec ${router} nft ${isDown ? 'add rule ip router outage drop' : 'flush chain ip router outage'}`;

/** Runs on a node at each boot. Fixed MACs keep the neighbours' ARP entries valid. */
export function configureInterfaces(node: NodeName): string {
  const number = node.at(-1);
  const uplinks = uplinksOf(siteOf(node));
  const addUplink = (uplink: Uplink, index: number) => {
    const { device, cable, subnet } = uplink;
    const addModem = `ip link add ${device} up address 02:00:00:00:02:0${number} type veth peer name ${cable}
      ip link set ${cable} up; ip address add ${subnet}.${number}/24 dev ${device}`;
    return `${index > 0 ? addModem : ''}
      ip route add default via ${gatewayOf(uplink)} metric ${100 * (index + 1)}`;
  };
  return `ip link set eth0 address 02:00:00:00:00:0${number}
    ip address flush dev eth0 scope global; ip address add ${addressOf(node)}/24 dev eth0
    ${uplinks.map(addUplink).join('\n') || `ip route add default via ${LAPTOP}`}`;
}

/** Moves a cable's end from the laptop to its router, where the kernel may not have removed its predecessor yet. */
export const plugIntoRouter = ({ router, device }: Uplink, end: string) => `
  ip -n ${router} link del ${end} 2>/dev/null || true
  ip link set ${end} netns ${router}; ip -n ${router} link set ${end} master lan up
  ${device === WIRED.device ? '' : `ip -n ${router} link set ${end} type bridge_slave isolated on`}`;

/** Prefixes a command on the laptop, so that it runs on a site's LAN. */
export const atSite = (site: Site) =>
  site === 'cloud' ? '' : `ip netns exec ${UPLINKS[site][0].router}`;
