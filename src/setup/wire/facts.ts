// Reads what the scripts have printed on a host. A line that is missing or malformed gives the empty value.
import * as z from 'zod';
import { canonicalAddress, isInSubnet, isPublicAddress } from '../../base/ip-address.ts';
import { parseJson } from '../../base/json.ts';
import { findInstallMark } from '../../model/own-texts.ts';

export type SetupAddress = ReturnType<typeof parseAddresses>[number];

export type SetupFacts = ReturnType<typeof parseFacts>;

/** A connection from one host to the control port of an address. */
export interface SetupProbe {
  readonly to: string;
  /** `closed` means that the host has answered, and `unknown` that the prober lacks bash. */
  readonly result: 'open' | 'closed' | 'lost' | 'unknown';
  /** The route has this source address and leaves by this interface. Both are empty without a route. */
  readonly source: string;
  readonly interfaceName: string;
}

const ADDRESSES_MAX = 32;
/** These lead to containers and guests of the host itself. */
const LOCAL_LINK =
  /^(docker\d+|docker_gwbridge|br-[0-9a-f]{12}|(cni-?)?(podman)?\d+|(vir|lx[cd]|incus)br\d+|shoal-.*)$/;

const linksSchema = z.array(
  z.object({
    ifname: z.string().default(''),
    flags: z.array(z.string()).default([]),
    addr_info: z.array(z.looseObject({ local: z.string().default('') })).default([]),
  }),
);

export function parseFacts(text: string) {
  const lines = text.split('\n').map((line) => /^([\w-]+)=(.*)$/s.exec(line) ?? []);
  const values = new Map(lines.map(([, key, value = '']) => [key, value.trim()]));
  const read = (key: string) => values.get(key) ?? '';
  const words = (key: string) => read(key).split(/\s+/).filter(Boolean);
  const has = (key: string) => read(key) !== '';
  const free = (key: string) => (/^\d+$/.test(read(key)) ? Number(read(key)) * 1024 : Infinity);
  const isForeign =
    (has('unit') && findInstallMark(read('unit')) !== 0) ||
    (has('pid') && read('pid') !== read('service'));
  const isDeb = has('deb') && !['not-installed', 'config-files'].includes(read('deb'));
  const defaults = words('default').filter((_, at, all) => all[at - 1] === 'dev');
  return {
    system: read('system'),
    /** The processor as `uname -m` names it. */
    machine: read('machine'),
    /** The release as `uname -r` prints it. */
    kernel: read('kernel'),
    /** A 32-bit system that also has the 64-bit loader, as with Debian's multiarch, can run Shoal. */
    is32BitOnly: read('bits') === '32' && !has('loader'),
    lacksAes: has('cpu') && !words('cpu').includes('aes'),
    lacksMemoryCgroup: has('controllers') && !words('controllers').includes('memory'),
    isSelinuxEnforcing: read('selinux') === '1',
    isUserNamespace: has('uid-map') && words('uid-map').join(' ') !== '0 0 4294967295',
    /** The list is empty if the host has no index of its kernel's modules. */
    missingModules: words('missing-modules'),
    hostname: read('hostname'),
    /** The version is empty if the host has another C library. */
    glibc: /^glibc (\S+)/.exec(read('glibc'))?.[1] ?? '',
    /** The identity differs between running hosts, also between clones of one disk and between containers of one kernel. */
    identity: read('identity'),
    /** ssh has connected to this address of the host. */
    sshAddress: canonicalAddress(words('connection')[2] ?? '') ?? '',
    missingPrograms: words('missing'),
    /** The list is empty if the loader's cache cannot be read. */
    missingLibraries: words('missing-libraries'),
    lacksNft: read('nft') === 'missing',
    /** nft is installed, but the kernel does not answer it. */
    isNftBroken: read('nft') === 'broken',
    hasSystemd: has('systemd'),
    hasTun: has('tun'),
    packageManager: has('apt') ? 'apt-get' : has('dnf') ? 'dnf' : undefined,
    /** The socket of an engine exists. */
    hasEngine: has('engine'),
    /** The version is empty unless Docker runs, and the agent would find it by itself. */
    dockerVersion: /^Docker version ([^\s,]+)/.exec(read('docker-version'))?.[1] ?? '',
    installedEngine: has('dockerd') ? 'docker' : has('podman') ? 'podman' : 'none',
    readOnlyFolders: words('read-only'),
    freeBytes: { '/opt': free('free-opt'), '/var/lib': free('free-data') },
    /** A program listens on these ports of Shoal. */
    takenPorts: [...new Set(words('listening'))].sort(),
    /** `own` is a service that `shoal install` wrote. `foreign` is one that was written by hand, or an agent outside of it. */
    installation: isForeign ? 'foreign' : has('unit') ? 'own' : isDeb ? 'deb' : 'none',
    isAgentRunning: has('pid'),
    /** Earlier runs have left verified packages at these paths. */
    staged: words('staged'),
    socket: read('socket'),
    /** The default data folder has the identity of a swarm's member. */
    hasSwarmState: has('state'),
    /** Other hosts may be able to reach these, and they last. */
    addresses: parseAddresses(read('addresses'), defaults),
  } as const;
}

/** @param json What `ip -j address` prints. A floating address is `deprecated` there. */
function parseAddresses(json: string, defaults: readonly string[]) {
  const links = linksSchema.safeParse(parseJson(json)).data ?? [];
  return links
    .filter(({ ifname, flags }) => flags.includes('LOWER_UP') && !LOCAL_LINK.test(ifname))
    .flatMap(({ ifname, flags, addr_info }) =>
      addr_info
        .filter((one) => !['temporary', 'deprecated', 'dadfailed'].some((flag) => one[flag]))
        .flatMap(({ local }) => canonicalAddress(local) ?? [])
        .map((address) => ({
          address,
          interfaceName: ifname,
          /** The interface is that of a VPN. */
          isTunnel: flags.includes('POINTOPOINT') || /^(zt|tap)/.test(ifname),
          /** The address is private, but other customers of the provider are on its network. */
          isShared: isLinodePrivate(address, addr_info),
          hasDefaultRoute: defaults.includes(ifname),
        })),
    )
    .slice(0, ADDRESSES_MAX);
}

/** Linode puts all customers of a data centre into this one subnet, on the link that has the public IPv4 address. */
const isLinodePrivate = (
  address: string,
  link: z.output<typeof linksSchema>[number]['addr_info'],
) =>
  isInSubnet(address, '192.168.128.0/17') &&
  link.some((one) => one.local === address && one['prefixlen'] === 17) &&
  link.some(({ local }) => !local.includes(':') && isPublicAddress(local));

/** Returns the name or address that ssh dials, from the output of `ssh -G`. */
export function parseDialledHost(text: string): string | undefined {
  const settings = text.split('\n').map((line) => line.trim().split(' '));
  const read = (key: string) => settings.find(([name]) => name === key)?.[1];
  const host = read('hostname') ?? '';
  // A ProxyCommand may take any word, such as the id of an instance, which DNS would resolve wrongly or slowly.
  return host && (canonicalAddress(host) || read('proxycommand') === undefined) ? host : undefined;
}

/** `timeout` exits with 127 if it does not find its command. */
const RESULTS = new Map<string, SetupProbe['result']>([
  ['0', 'open'],
  ['refused', 'closed'],
  ['127', 'unknown'],
]);

export function parseProbes(text: string): SetupProbe[] {
  return text
    .split('\n')
    .filter(Boolean)
    .map((line) => {
      const [to = '', code = '', ...route] = line.split(' ');
      const after = (word: string) => route.find((_, at) => route[at - 1] === word) ?? '';
      const result = RESULTS.get(code) ?? 'lost';
      return { to, result, source: after('src'), interfaceName: after('dev') };
    });
}
