// Builds the networks of profiles around the laptop and the hosts of `SshHosts`. The laptop's namespace is the internet.
import { createHash, randomBytes } from 'node:crypto';
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs';
import { isIPv6 } from 'node:net';
import { join } from 'node:path';
import ipaddr from 'ipaddr.js';
import { formatHost } from '../../src/base/host-port.ts';
import { scratch } from '../e2e/support/lab.ts';
import { Netns } from '../e2e/support/netns.ts';
import { EVENT_TIMEOUT_MS, must, start, type Teardown } from '../e2e/support/process.ts';
import {
  cannotRunSshHosts,
  LAPTOP_ADDRESS,
  LAPTOP_ADDRESS6,
  type SshHost,
  SshHosts,
} from '../e2e/support/ssh-hosts.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import type { Profile } from './profiles.ts';

export const cannotBuildWorld =
  cannotRunSshHosts || skipUnless('native', 'nft', 'iptables', 'ethtool', 'busybox', 'curl');

export const INTERNET_NAME = 'www.example.test';
/** Each host has the web server's files here. */
export const WEB_ROOT = '/srv/www';
const PAYLOAD_BYTES = 8 << 20;
const FORWARDED_SSH_PORT = 2201;

/** Answers every query of one type with one address, and all others with no record. */
const RESOLVER = `const [, address, hex] = process.argv, data = Buffer.from(hex, 'hex');
  const [family, type] = data.length === 4 ? ['udp4', 1] : ['udp6', 28];
  const socket = dgram.createSocket(family).on('message', (query, from) => {
    const end = query.indexOf(0, 12) + 5, count = Number(query[end - 3] === type);
    const answer = count ? [192, 12, 0, type, 0, 1, 0, 0, 0, 0, 0, data.length, ...data] : [];
    const head = [query[0], query[1], 129, 128, 0, 1, 0, count, 0, 0, 0, 0];
    socket.send(Buffer.from([...head, ...query.subarray(12, end), ...answer]), from.port, from.address);
  }).bind(53, address, () => console.log('ready'));`;

const NO_DAD = 'sysctl -qw net.ipv6.conf.{all,default}.accept_dad=0; ip link set lo up';
const FORWARD = `${NO_DAD}
  sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv4.conf.{all,default}.rp_filter=0`;

export interface Shell {
  sh(script: string): Promise<string>;
}

export interface ProviderHost extends Shell {
  readonly name: string;
  readonly pid: number;
  readonly profile: Profile;
  /** Its address on the profile's last link, and the router's end of that link. */
  readonly address: string;
  readonly routerLink: string;
  readonly publicAddress: string;
  /** The argument for `node add`. */
  readonly destination: string;
}

export interface Provider {
  readonly router: Shell;
  readonly neighbours: Shell;
  readonly hosts: readonly ProviderHost[];
}

const withoutPrefix = (cidr = '') => cidr.split('/')[0] ?? '';
const netnsOf = (pid: number) => `/proc/${pid}/ns/net`;
const sharesAddress = ({ publicAddresses: [a, b] }: Profile) => a === b;
const lines = <Item>(items: readonly Item[], line: (item: Item, at: number) => string) =>
  items.map(line).join('\n');

/** Only the network is that of the namespace. Proxy variables are removed, as on the hosts. */
const shellIn = (path: string): Shell => ({
  sh: async (script) =>
    (
      await must([
        'nsenter',
        `--net=${path}`,
        'env',
        '-i',
        'PATH=/usr/sbin:/usr/bin:/sbin:/bin',
        'bash',
        '-ec',
        script,
      ])
    ).trim(),
});

/** The provider's NAT, its security group, and its check of source addresses. */
function routerRules(profile: Profile): string {
  const { links, publicAddresses, rules } = profile;
  const translated = publicAddresses
    .map((outer, at) => ({ outer, inner: withoutPrefix(links[0].addresses[at]) }))
    .filter(({ outer, inner }) => outer !== inner);
  const inbound = lines(translated, ({ outer, inner }, at) =>
    sharesAddress(profile)
      ? `ip daddr ${outer} tcp dport ${FORWARDED_SSH_PORT + at} dnat ip to ${inner}:22
        ip daddr ${outer} tcp dport 8080-8089 dnat ip to ${inner}`
      : `ip daddr ${outer} dnat ip to ${inner}`,
  );
  const outbound = lines(
    translated,
    ({ outer, inner }) => `ip saddr ${inner} oifname "wan" snat ip to ${outer}
    ip saddr ${inner} ct status dnat snat ip to ${outer}`,
  );
  const chain = (name: string, hook: string, body = '') =>
    `chain on_${name} { type ${hook};\n${body}\n}`;
  return `table inet provider {
    ${chain('arrival', 'nat hook prerouting priority -100', inbound)}
    ${chain('departure', 'nat hook postrouting priority 100', outbound)}
    ${chain('early', 'filter hook prerouting priority -450', rules?.early)}
    ${chain('input', 'filter hook input priority 0', rules?.input)}
    ${chain('output', 'filter hook output priority 0', profile.isMtuBlackHole ? 'icmp type destination-unreachable icmp code 4 drop' : '')}
    ${chain(
      'forward',
      'filter hook forward priority 0',
      `${rules?.forward ?? ''}
      iifname != "wan" fib saddr . iif oif missing drop
      iifname != "wan" accept
      ct state established,related accept
      meta l4proto { tcp, udp } th dport { 22, 2377, 4789, 7946, 8080-8089 } accept
      drop`,
    )}
  }`;
}

export class World {
  readonly site: SshHosts;
  readonly internet: Shell;
  /** Holds `small`, `large`, and `cgi-bin/sum`, which returns the SHA-256 of an upload. */
  readonly webRoot: string;
  readonly payloadSha256: string;
  readonly #t: Teardown;
  #providerCount = 0;

  private constructor(t: Teardown, site: SshHosts) {
    this.#t = t;
    this.site = site;
    this.internet = shellIn(netnsOf(site.laptop.pid));
    this.webRoot = scratch(t);
    const payload = randomBytes(PAYLOAD_BYTES);
    this.payloadSha256 = createHash('sha256').update(payload).digest('hex');
    chmodSync(this.webRoot, 0o755);
    mkdirSync(join(this.webRoot, 'cgi-bin'));
    const sum = `#!/bin/sh\nsum=$(head -c "$CONTENT_LENGTH" | sha256sum)\nprintf 'Content-Type: text/plain\\r\\n\\r\\n%s' "$sum"`;
    for (const [name, content] of Object.entries({
      small: 'ok',
      large: payload,
      'cgi-bin/sum': sum,
    }))
      writeFileSync(join(this.webRoot, name), content, { mode: 0o755 });
  }

  static async boot(t: Teardown): Promise<World> {
    const world = new World(t, await SshHosts.boot(t));
    await world.internet.sh(`${FORWARD}; ip route add blackhole default`);
    await world.#serve(netnsOf(world.site.laptop.pid));
    return world;
  }

  /** Builds a provider's router, resolver and neighbours, and boots one or two hosts there. */
  async addProvider(profile: Profile, names: readonly string[]): Promise<Provider> {
    const { resolver, publicAddresses, internetMtuBytes: mtu = 1500 } = profile;
    const [routerNs, neighboursNs] = [await Netns.make(this.#t), await Netns.make(this.#t)];
    const [router, neighbours] = [shellIn(routerNs.path), shellIn(neighboursNs.path)];
    const number = ++this.#providerCount;
    const [near, far, side, bits] = isIPv6(resolver)
      ? [`fd00:${number}::1`, `fd00:${number}::2`, 'fe80::1', 64]
      : [`100.64.${number}.1`, `100.64.${number}.2`, `100.64.${number}.1`, 24];
    await neighbours.sh(NO_DAD);
    await router.sh(`${FORWARD}
      sysctl -qw net.ipv4.conf.all.proxy_arp=1
      ip link add wan mtu ${mtu} up type veth peer name isp${number} mtu ${mtu} netns ${this.site.laptop.pid}
      ip link add side up type veth peer name eth0 netns ${neighboursNs.name}
      ip address add ${near}/${bits} dev wan; ip route add default via ${far}
      ip address add ${side} dev side; ip address add ${resolver} dev lo
      ${sharesAddress(profile) ? `ip address add ${publicAddresses[0]} dev wan` : ''}
      ${lines(profile.neighbours, (address) => `ip route add ${address} dev side`)}
      nft '${routerRules(profile)}'`);
    await this.internet.sh(`ip link set isp${number} up; ip address add ${far}/${bits} dev isp${number}
      ${lines(publicAddresses, (address) => `ip route replace ${address} via ${near} src ${internetAddressOf(profile)}`)}`);
    await neighbours.sh(`ip link set eth0 up
      ${lines(profile.neighbours, (address) => `ip address add ${address} dev eth0`)}
      ip route add default via ${side} dev eth0 onlink`);
    await this.#serve(neighboursNs.path);
    const answer = Buffer.from(ipaddr.parse(internetAddressOf(profile)).toByteArray());
    const dns = routerNs.start(this.#t, [
      process.execPath,
      '-e',
      RESOLVER,
      resolver,
      answer.toString('hex'),
    ]);
    const hosts = await Promise.all(
      names.map(async (name, at) =>
        this.#plug(await this.site.add(name, { nameServer: resolver }), profile, at, router),
      ),
    );
    if (profile.lteAddress !== undefined) await this.#addLte(profile.lteAddress, hosts);
    await until('the resolver listens', EVENT_TIMEOUT_MS, () => dns.output().includes('ready'));
    return { router, neighbours, hosts };
  }

  /** Puts a web server on a further link of the host, which does not forward to it. Returns its address. */
  async addBackend(host: ProviderHost): Promise<string> {
    const [near, far, bits] = isIPv6(host.address)
      ? ['fd77::1', 'fd77::2', 64]
      : ['192.168.77.1', '192.168.77.2', 24];
    const { path } = await Netns.make(this.#t);
    await shellIn(
      path,
    ).sh(`${NO_DAD}; ip link add eth0 up type veth peer name back netns ${host.pid}
      ip address add ${far}/${bits} dev eth0; ip route add default via ${near}`);
    await host.sh(`ip link set back up; ip address add ${near}/${bits} dev back`);
    await this.#serve(path);
    return far;
  }

  async #addLte(address: string, hosts: readonly ProviderHost[]): Promise<void> {
    const carrier = shellIn((await Netns.make(this.#t)).path);
    await carrier.sh(`${FORWARD}
      ip link add wan up type veth peer name lte netns ${this.site.laptop.pid}
      ip address add ${address} dev wan; ip route add default via ${LAPTOP_ADDRESS} dev wan onlink
      nft 'table ip carrier {
        chain out { type nat hook postrouting priority 100; oifname "wan" masquerade fully-random; }
        chain through { type filter hook forward priority 0; oifname != "wan" ct state new drop; }
      }'`);
    await this.internet.sh(`ip link set lte up; ip route add ${address} dev lte`);
    for (const [at, { name, pid, sh }] of hosts.entries()) {
      await carrier.sh(`ip link add ${name}-wwan0 mtu 1428 up type veth peer name wwan0 mtu 1428 netns ${pid}
        ip address add 100.96.${at}.1/30 dev ${name}-wwan0`);
      await sh(`ip link set wwan0 up; ip address add 100.96.${at}.2/30 dev wwan0
        ip route add default via 100.96.${at}.1 metric 700
        mkdir -p /etc/shoal; echo '{"uplinks": "eth0,wwan0"}' >/etc/shoal/agent.json`);
    }
  }

  /** Replaces the host's link to the laptop with the profile's links. As in a cloud, the router answers all ARP requests. */
  async #plug(
    { name, sh, system: { pid } }: SshHost,
    profile: Profile,
    at: number,
    router: Shell,
  ): Promise<ProviderHost> {
    await sh(`ip link delete eth0; ${NO_DAD}
      sysctl -qw net.ipv4.ip_forward=0 net.ipv6.conf.all.forwarding=0 net.ipv4.conf.{all,default}.rp_filter=1
      ${profile.firewall?.image ?? ''}
      ${profile.boot ?? ''}`);
    for (const [index, { addresses, gateway, mtuBytes, routes }] of profile.links.entries()) {
      const [inner, outer] = [`eth${index}`, `${name}-eth${index}`];
      await router.sh(`ip link add ${outer} mtu ${mtuBytes} up type veth peer name ${inner} mtu ${mtuBytes} netns ${pid}
        sysctl -qw net.ipv4.neigh.${outer}.proxy_delay=0
        ip address add ${gateway} dev ${outer}; ip route add ${withoutPrefix(addresses[at])} dev ${outer}`);
      // Without offloads, the router sees the packets and checksums that a wire would carry.
      await sh(`ethtool -K ${inner} tx off; ip link set ${inner} up; ip address add ${addresses[at]} dev ${inner}
        ${lines(routes ?? [`default via ${gateway}`], (route) => `ip route add ${route} dev ${inner}`)}`);
    }
    await must(['cp', '-aT', this.webRoot, `/proc/${pid}/root${WEB_ROOT}`]);
    await this.#serve(netnsOf(pid));
    const publicAddress = profile.publicAddresses[at] ?? '';
    const port = sharesAddress(profile) ? `:${FORWARDED_SSH_PORT + at}` : '';
    return {
      name,
      pid,
      profile,
      sh,
      publicAddress,
      address: withoutPrefix(profile.links.at(-1)?.addresses[at]),
      routerLink: `${name}-eth${profile.links.length - 1}`,
      destination: `admin@${formatHost(publicAddress)}${port}`,
    };
  }

  async #serve(netns: string): Promise<void> {
    start(this.#t, [
      'nsenter',
      `--net=${netns}`,
      'busybox',
      'httpd',
      '-f',
      '-p',
      '80',
      '-h',
      this.webRoot,
    ]);
    await until(
      'the web server listens',
      EVENT_TIMEOUT_MS,
      async () => (await shellIn(netns).sh("ss -Hltn 'sport = :80'")) !== '',
    );
  }
}

export const internetAddressOf = ({ resolver }: Profile) =>
  isIPv6(resolver) ? LAPTOP_ADDRESS6 : LAPTOP_ADDRESS;
