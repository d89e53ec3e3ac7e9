/** The columns of the matrix: hosts as people configure them, with the real programs wherever Debian has them. */

import { buildRootfs } from '../support/image.ts';
import { type Check, closed, inBothFamilies, portChecks, type Traits, works } from './checks.ts';
import { CGROUP, Host } from './host.ts';
import { readRecipe } from './recipes.ts';
import {
  type Addresses,
  configure,
  HOST,
  OUTSIDE,
  PEER,
  ROUTER,
  ROUTER_OUTSIDE,
  type Site,
} from './site.ts';
import { HIDDEN_PROGRAMS } from './state.ts';
import { PORTS } from './swarm.ts';
import { expectClosed, reach, SERVER_PORT, startServer, taskOn } from './traffic.ts';

export interface Setup {
  readonly programs: readonly string[];
  readonly needsCgroups?: boolean;
  /** Configures the site before Shoal is installed. */
  prepare(site: Site): Promise<Prepared>;
}

export interface Prepared extends Partial<Traits> {
  /** Does what the operator or a package's upgrade does to apply the configuration again. */
  reload(): Promise<unknown>;
  afterUninstall?(): Promise<unknown>;
  /** Creates the swarm. */
  readonly init?: string;
  /** Where the peer has the address that it advertises. */
  readonly peerLink?: string;
  /** These hold with and without Shoal. */
  readonly hostChecks?: readonly Check[];
  readonly swarmChecks?: readonly Check[];
}

const ON_LAN = configure('eth0', HOST, ROUTER);
const FLUSH = 'nft flush ruleset';

const plain: Setup = {
  programs: [],
  async prepare({ host }) {
    await host.sh(`${ON_LAN} sysctl -qw net.ipv4.conf.all.rp_filter=1`);
    return { reload: () => host.sh(FLUSH) };
  },
};

const router: Setup = {
  programs: [],
  async prepare({ host }) {
    const forward = 'sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1';
    await host.sh(ON_LAN + forward);
    return { isRouter: true, hasIpv6Egress: true, reload: () => host.sh(`${FLUSH}; ${forward}`) };
  },
};

/** A script that takes programs out of the PATH. */
const hide = (...patterns: readonly string[]) =>
  `mkdir -p ${HIDDEN_PROGRAMS}; cd /usr/sbin; mv ${patterns.join(' ')} ${HIDDEN_PROGRAMS}\n`;

const nftables: Setup = {
  programs: [],
  async prepare({ host }) {
    const { ruleset, script } = readRecipe('nftables');
    await host.sh(`${ON_LAN} ${hide('iptables*', 'ip6tables*', 'xtables*')}
      cat >/etc/nftables.conf <<'END'\n${ruleset}END\n${script}`);
    return { hasFirewall: true, reload: () => host.sh(script) };
  },
};

/** It loads files that were saved before Shoal ran, as netfilter-persistent does. */
async function prepareIptables(host: Host): Promise<Prepared> {
  await host.sh(`${ON_LAN} ${readRecipe('iptables').script}
    iptables-save >/etc/rules.v4; ip6tables-save >/etc/rules.v6`);
  const reload = 'iptables-restore </etc/rules.v4; ip6tables-restore </etc/rules.v6';
  return { hasFirewall: true, reload: () => host.sh(reload) };
}

const USE_LEGACY = `for name in ip{,6}tables{,-save,-restore}; do ln -sf xtables-legacy-multi /usr/sbin/$name; done\n`;

const iptablesLegacy: Setup = {
  programs: [],
  async prepare({ host }) {
    await host.sh(USE_LEGACY);
    return prepareIptables(host);
  },
};

const ufw: Setup = {
  programs: ['ufw'],
  async prepare({ host }) {
    await host.sh(ON_LAN + readRecipe('ufw').script);
    return { hasFirewall: true, reload: () => host.sh('ufw reload') };
  },
};

const firewalld: Setup = {
  programs: ['firewalld', 'dbus-daemon'],
  async prepare({ host }) {
    await host.sh(`${ON_LAN} mkdir /run/dbus`);
    const bus = 'dbus-daemon --system --nofork --nopidfile --nosyslog';
    await host.start('dbus', bus, 'test -S /run/dbus/system_bus_socket');
    await host.start('firewalld', 'firewalld --nofork --nopid', 'firewall-cmd --state');
    await host.sh(readRecipe('firewalld').script);
    const reload = () => host.sh('firewall-cmd --reload');
    // firewalld keeps the emptied policy until it reloads.
    return { hasFirewall: true, reload, afterUninstall: reload };
  },
};

const NETWORKD = '/lib/systemd/systemd-networkd';

const networkd: Setup = {
  programs: [NETWORKD],
  async prepare({ host }) {
    await host.sh(`mkdir -p /etc/systemd/network /run/systemd
      printf '%s\\n' [Match] Name=eth0 [Network] IPv6AcceptRA=no Address=${HOST[0]}/24 Address=${HOST[1]}/64 \
        Gateway=${ROUTER[0]} Gateway=${ROUTER[1]} >/etc/systemd/network/eth0.network`);
    const isConfigured = 'grep -rq ADMIN_STATE=configured /run/systemd/netif/links';
    const start = () => host.start('networkd', NETWORKD, isConfigured);
    await start();
    return {
      async reload() {
        await host.stop('networkd');
        await host.sh('rm -f /run/systemd/netif/links/*');
        await start();
      },
    };
  },
};

/** A second address of `outside`, which DOCKER-USER closes. */
const FORBIDDEN = '198.51.100.10';
const DOCKER_PORT = 7070;
const CONTAINERS = { other: '10.89.0.5', internal: '10.88.0.5' };

const docker: Setup = {
  programs: ['dockerd', 'docker', 'busybox'],
  needsCgroups: true,
  async prepare({ host, outside }) {
    await outside.sh(`ip address add ${FORBIDDEN}/24 dev eth0`);
    await host.sh(`${ON_LAN} mkdir -p /var/lib/docker; mount -t tmpfs docker /var/lib/docker`);
    const engine = `dockerd --storage-driver vfs --cgroup-parent /${CGROUP}`;
    const start = () => host.start('dockerd', engine, 'docker version');
    await start();
    const serve = 'busybox httpd -f';
    const rootfs = buildRootfs({ files: { 'index.html': 'container\n' } });
    const run = 'docker run -d --restart always --stop-signal KILL';
    await host.sh(`docker import ${rootfs} busybox
      docker network create --subnet 10.89.0.0/24 other
      docker network create --subnet 10.88.0.0/24 --internal internal
      ${run} --network other --ip ${CONTAINERS.other} ${serve}
      ${run} --network internal --ip ${CONTAINERS.internal} ${serve}
      ${run} --name web -p ${DOCKER_PORT}:80 ${serve}
      iptables -I DOCKER-USER -d ${FORBIDDEN} -j DROP`);
    const fetch = (target: string) => `curl -sS -m 3 http://${target}/ | grep container`;
    const enter = `nsenter --net --target "$(docker inspect -f '{{.State.Pid}}' web)"`;
    const container = {
      sh: (script: string) => host.sh(`${enter} bash -e <<'END'\n${script}\nEND`),
    };
    const task = taskOn(host, 'here');
    return {
      reload: () => host.stop('dockerd').then(start),
      hostChecks: [
        works("Docker's published port", () => outside.sh(fetch(`${HOST[0]}:${DOCKER_PORT}`))),
        works("a container's egress", () =>
          reach(container, OUTSIDE[0], SERVER_PORT, { server: 'outside', client: HOST[0] }),
        ),
        works('the host reaches what is closed to tasks', () =>
          host.sh(`${Object.values(CONTAINERS).map(fetch).join('\n')}\ncurl -sS -m 3 ${FORBIDDEN}`),
        ),
      ],
      swarmChecks: [
        works('published port for a container', () =>
          reach(container, HOST[0], PORTS.there, { server: 'there' }),
        ),
        works("Docker's published port for a task", () =>
          task.sh(fetch(`${HOST[0]}:${DOCKER_PORT}`)),
        ),
        closed('DOCKER-USER', () => expectClosed(task, FORBIDDEN, SERVER_PORT, outside)),
        ...Object.entries(CONTAINERS).map(([name, address]) =>
          closed(`Docker's bridge '${name}'`, () => expectClosed(task, address, SERVER_PORT)),
        ),
      ],
    };
  },
};

const GUEST: Addresses = ['192.0.2.50', '2001:db8:1::50'];

/** The host's address is on a bridge, whose frames pass the firewall's forward chains. */
const proxmox: Setup = {
  programs: [],
  async prepare({ t, host, outside }) {
    const guest = await Host.boot(t, 'guest');
    await guest.connect('eth0', host, 'tap100i0');
    await guest.sh(configure('eth0', GUEST, ROUTER));
    await startServer(guest, 'guest');
    await host.sh(`${USE_LEGACY} ip link add vmbr0 up address 02:00:00:00:00:01 type bridge mcast_snooping 0
      ip link set eth0 master vmbr0; ip link set tap100i0 master vmbr0
      ${configure('vmbr0', HOST, ROUTER)}
      sysctl -qw net.bridge.bridge-nf-call-ip{,6}tables=1`);
    return {
      init: readRecipe('Proxmox').init,
      reload: () => host.sh(FLUSH),
      hostChecks: inBothFamilies((family) =>
        works('guest', async () => {
          const client = GUEST[family];
          await reach(outside, client, SERVER_PORT, { server: 'guest', client: OUTSIDE[family] });
          await reach(guest, OUTSIDE[family], SERVER_PORT, { server: 'outside', client });
        }),
      ),
      swarmChecks: portChecks('published port for a guest', guest, GUEST, HOST),
    };
  },
};

/** Writes the host's private key to /run/key. @returns The public key. */
const createKey = (host: Host) => host.sh('umask 077; wg genkey | tee /run/key | wg pubkey');

const startWireguard = (host: Host, link: string) =>
  host.start('wireguard', `wireguard-go -f ${link}`, `wg show ${link}`);

/** The rules of tailscaled. Its own packets have the mark. */
const TAILSCALE_RULES = [
  '5210 fwmark 0x80000/0xff0000 lookup main',
  '5230 fwmark 0x80000/0xff0000 lookup default',
  '5250 fwmark 0x80000/0xff0000 unreachable',
  '5270 lookup 52',
];

/** The nodes and a client are in a tunnel whose routes are in a table of their own. */
const tailscale: Setup = {
  programs: ['wireguard-go', 'wg', 'ufw'],
  async prepare({ host, peer, outside }) {
    await host.sh(ON_LAN);
    const inTunnel = (id: number): Addresses => [`100.64.0.${id}`, `fd7a:115c:a1e0::${id}`];
    const members = [
      { node: host, endpoint: HOST[0], addresses: inTunnel(1), key: await createKey(host) },
      { node: peer, endpoint: PEER[0], addresses: inTunnel(2), key: await createKey(peer) },
      {
        node: outside,
        endpoint: OUTSIDE[0],
        addresses: inTunnel(9),
        key: await createKey(outside),
      },
    ];
    const eachRule = (verb: string) =>
      TAILSCALE_RULES.map(
        (rule) => `for v in 4 6; do ip -$v rule ${verb} priority ${rule}; done\n`,
      ).join('');
    for (const { node, addresses } of members) {
      await startWireguard(node, 'tailscale0');
      const others = members.filter((member) => member.node !== node);
      await node.sh(`wg set tailscale0 listen-port 41641 fwmark 0x80000 private-key /run/key \
          ${others.map((other) => `peer ${other.key} endpoint ${other.endpoint}:41641 allowed-ips ${other.addresses}`).join(' ')}
        ip link set tailscale0 mtu 1280 up
        for address in ${addresses.join(' ')}; do ip address add $address dev tailscale0; done
        for address in ${others.flatMap((other) => other.addresses).join(' ')}; do ip route add $address dev tailscale0 table 52; done
        ${eachRule('add')}`);
    }
    const { script, init } = readRecipe('Tailscale');
    await host.sh(script);
    return {
      init,
      peerLink: 'tailscale0',
      hasFirewall: true,
      reload: () => host.sh(`${eachRule('del')} ${eachRule('add')} ufw reload`),
      swarmChecks: portChecks('published port in the tunnel', outside, inTunnel(9), inTunnel(1)),
    };
  },
};

/** All but the LAN is behind a tunnel to the router. wg-quick puts its rules before all that it finds. */
const wgQuick: Setup = {
  programs: ['wireguard-go', 'wg', 'wg-quick'],
  async prepare({ host, router }) {
    const addresses: Addresses = ['10.64.0.2', '2001:db8:64::2'];
    const [hostKey, routerKey] = await Promise.all([createKey(host), createKey(router)]);
    await startWireguard(router, 'wg0');
    await router.sh(`wg set wg0 listen-port 51820 private-key /run/key peer ${hostKey} allowed-ips ${addresses}
      ip link set wg0 up; ${configure('wg0', ['10.64.0.1', '2001:db8:64::1'])}`);
    // wireguard-go would keep the script's output open.
    const up = 'wg-quick up wg0 >/run/wg-quick.log 2>&1 || { cat /run/wg-quick.log; false; }';
    await host.sh(`${ON_LAN} mkdir /etc/wireguard; umask 077
      printf '%s\\n' [Interface] "PrivateKey=$(cat /run/key)" Address=${addresses} [Peer] PublicKey=${routerKey} \
        Endpoint=${ROUTER_OUTSIDE[0]}:51820 AllowedIPs=0.0.0.0/0,::/0 PersistentKeepalive=25 >/etc/wireguard/wg0.conf
      ${up}`);
    return { addresses, hasKernelPath: false, reload: () => host.sh(`wg-quick down wg0; ${up}`) };
  },
};

/** No link has a subnet: a public and a private /32, each behind a gateway that is on the link by decree. */
const hetzner: Setup = {
  programs: ['ufw'],
  async prepare({ host, peer, router }) {
    await router.sh(`ip address add 172.31.1.1/32 dev lan; ip address add fe80::1/64 dev lan
      sysctl -qw net.ipv4.conf.{all,lan}.send_redirects=0`);
    await host.sh(`ip address add ${HOST[0]}/32 dev eth0; ip address add ${HOST[1]}/64 dev eth0
      ip route add default via 172.31.1.1 dev eth0 onlink; ip route add default via fe80::1 dev eth0`);
    for (const [node, id] of [
      [host, 2],
      [peer, 3],
    ] as const) {
      await node.connect('enp7s0', router, `private${id}`);
      await router.sh(`ip link set private${id} mtu 1450; ip address add 10.0.0.1/32 dev private${id}
        ip route add 10.0.0.${id} dev private${id}`);
      await node.sh(`ip link set enp7s0 mtu 1450; ip address add 10.0.0.${id}/32 dev enp7s0
        ip route add 10.0.0.1 dev enp7s0; ip route add 10.0.0.0/16 via 10.0.0.1`);
    }
    const { script, init } = readRecipe('Hetzner and other hosts with a /32');
    await host.sh(script);
    return { init, peerLink: 'enp7s0', hasFirewall: true, reload: () => host.sh('ufw reload') };
  },
};

export const SETUPS: Readonly<Record<string, Setup>> = {
  plain,
  router,
  nftables,
  'iptables-legacy': iptablesLegacy,
  ufw,
  firewalld,
  networkd,
  docker,
  proxmox,
  tailscale,
  'wg-quick': wgQuick,
  hetzner,
};
