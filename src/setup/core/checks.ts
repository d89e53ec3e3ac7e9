// Decides from the facts of hosts whether they can be set up. Each obstacle is a sentence with its remedy.

import { formatBytes } from '../../cli/terminal/units.ts';
import {
  DOCKER_MIN,
  isDockerTooOld,
  isKernelTooOld,
  LINUX_MIN,
} from '../../model/host-minimums.ts';

import { checkNodeSupport } from '../../model/node-support.ts';
import { PODMAN_SOCKET_ON } from '../../model/problem-texts.ts';

import type { SetupFacts } from '../wire/facts.ts';
import { findTraitErrors } from './host-traits.ts';

/** Each row has the names of Node, uname and Debian, and the field `e_machine` of ELF. */
export const ARCHITECTURES = [
  { name: 'x64', machine: 'x86_64', debian: 'amd64', elfMachine: 62 },
  { name: 'arm64', machine: 'aarch64', debian: 'arm64', elfMachine: 183 },
] as const;

export interface PackageFacts {
  readonly format: 'tar' | 'deb';
  /** The version ends with `+COMMIT` if that is known. */
  readonly version: string;
  readonly architecture: string;
  /** Its binaries need this version. It is empty if that is not known. */
  readonly glibc: string;
  /** The entries of `LIBRARIES` that its binaries need. This field and the next ones are not known of a .deb. */
  readonly libraries?: readonly string[];
  /** The native parts that were not compiled. */
  readonly missingParts?: readonly string[];
  readonly nodeMajor?: number | undefined;
  readonly nodeVersion?: string | undefined;
}

const LIBATOMIC = 'libatomic.so.1';
const LIBATOMIC_PACKAGES = { 'apt-get': 'libatomic1', dnf: 'libatomic' } as const;

/** The libraries beyond glibc that a package may need, each with the package of Debian and of Fedora that has it. */
export const LIBRARIES = new Map([
  [LIBATOMIC, 'libatomic1 (apt) or libatomic (dnf)'],
  ['libgcc_s.so.1', 'libgcc-s1 (apt) or libgcc (dnf)'],
  ['libstdc++.so.6', 'libstdc++6 (apt) or libstdc++ (dnf)'],
]);

/** What a host's agent says about itself. */
export interface AgentFacts {
  readonly name: string;
  /** A node that is `joining` has been admitted by no swarm yet. The other states are those of `docker info`. */
  readonly state: string;
  readonly nodeId: string;
  readonly isManager: boolean;
  readonly managerAddresses: readonly string[];
}

export interface SurveyedHost {
  /** The ssh destination. */
  readonly name: string;
  readonly facts: SetupFacts;
  readonly agent: AgentFacts | undefined;
}

export interface SetupMember {
  readonly id: string;
  readonly hostname: string;
  readonly isManager?: boolean;
}

/** An upload and its unpacked files need about 170 MB. */
const FREE_BYTES_MIN = { '/opt': 300e6, '/var/lib': 100e6 } as const;
const PROGRAM_PACKAGES = new Map([
  ['ip', 'iproute2'],
  ['nsenter', 'util-linux'],
  ['sha256sum', 'coreutils'],
]);

export const releaseOf = (version: string) => version.replace(/\+.*/s, '');

/** Orders versions as Semantic Versioning does: a commit does not count, and a pre-release precedes its release. */
export function compareReleases(a: string, b: string): number {
  const [[coreA = '', preA], [coreB = '', preB]] = [a, b].map((version) =>
    releaseOf(version).split(/-(.*)/s),
  ) as [string[], string[]];
  const compare = (x: string, y: string) => x.localeCompare(y, 'en', { numeric: true });
  if (coreA !== coreB) return compare(coreA, coreB);
  return preA && preB ? compare(preA, preB) : Number(!preA) - Number(!preB);
}

/** Returns what keeps any release of Shoal off a host. */
function checkSystem(facts: SetupFacts): string[] {
  if (facts.system !== 'Linux') return [`runs ${facts.system}, and Shoal needs Linux`];
  const packages = facts.missingPrograms.map((name) => PROGRAM_PACKAGES.get(name) ?? name);
  const full = (['/opt', '/var/lib'] as const).filter(
    (folder) => facts.freeBytes[folder] < FREE_BYTES_MIN[folder],
  );
  return [
    facts.hasSystemd
      ? []
      : "does not run systemd: install Shoal by hand, and let its service manager start 'shoal agent'",
    findTraitErrors(facts),
    isKernelTooOld(facts.kernel)
      ? `runs Linux ${facts.kernel}: install Linux ${LINUX_MIN} or later, and reboot`
      : [],
    isDockerTooOld(facts.dockerVersion)
      ? `runs Docker ${facts.dockerVersion}: upgrade it to ${DOCKER_MIN} or later, or set "engine-socket": "none" in /etc/shoal/agent.json to run only tasks of the image host`
      : [],
    facts.glibc ? [] : 'has no glibc: install Shoal from source there',
    facts.hasTun ? [] : "has no /dev/net/tun: run 'modprobe tun' there",
    facts.lacksNft && facts.packageManager === undefined ? 'lacks nft: install nftables' : [],
    facts.isNftBroken ? "cannot run 'nft list tables': boot a kernel that has nftables" : [],
    packages.length > 0
      ? `lacks ${facts.missingPrograms.join(', ')}: install ${packages.join(', ')}`
      : [],
    facts.readOnlyFolders.map((folder) => `cannot write to ${folder}: install Shoal by hand`),
    full.map(
      (folder) =>
        `has ${formatBytes(facts.freeBytes[folder])} free in ${folder}: make room for ${formatBytes(FREE_BYTES_MIN[folder])}`,
    ),
  ].flat();
}

/** A release has the package that a host needs under the name `fileName`. */
export type PackageNeed = Pick<PackageFacts, 'format' | 'architecture'> & { fileName: string };

export const suitsHost = (one: PackageFacts, need: PackageNeed, { glibc }: SetupFacts) =>
  one.format === need.format &&
  one.architecture === need.architecture &&
  compareReleases(one.glibc, glibc) <= 0;

/** Returns what a host needs of this release, or why it can have no package. An installed host keeps its format. */
export function findPackageNeed(facts: SetupFacts, release: string): PackageNeed | string[] {
  const obstacles = checkSystem(facts);
  if (obstacles.length > 0) return obstacles;
  if (facts.installation === 'foreign')
    return [
      "runs Shoal with neither the service of the .deb nor that of 'shoal install': change to one of those first",
    ];
  const row = ARCHITECTURES.find(({ machine }) => machine === facts.machine);
  if (row === undefined)
    return [`has the CPU architecture ${facts.machine}, but Shoal runs on x86_64 and aarch64`];
  const { name: architecture, debian } = row;
  if (facts.installation === 'deb')
    return { format: 'deb', architecture, fileName: `shoal_${release}_${debian}.deb` };
  const fileName = `shoal-${release}+node-linux-${architecture}.tar.gz`;
  return { format: 'tar', architecture, fileName };
}

/** Returns the package for a host, or why it can have none. A .deb also serves an empty host that has apt. */
export function choosePackage<Package extends PackageFacts>(
  facts: SetupFacts,
  packages: readonly Package[],
  release: string,
): Package | string[] {
  const need = findPackageNeed(facts, release);
  if (Array.isArray(need)) return need;
  const takesBoth = facts.installation === 'none' && facts.packageManager === 'apt-get';
  const chosen = packages.find(
    (one) => one.architecture === need.architecture && (one.format === need.format || takesBoth),
  );
  if (chosen === undefined)
    return [
      `${need.format === 'deb' ? 'has Shoal from a .deb' : `needs a package for Linux on ${need.architecture}`}: add --package ${need.fileName}, which 'npm run release' builds`,
    ];
  if (chosen.missingParts?.length)
    return [
      `would get a package without ${chosen.missingParts.join(', ')}: use one that 'npm run release' builds`,
    ];
  const unmet = checkLibraries(facts, chosen);
  return unmet.length > 0 ? unmet : chosen;
}

function checkLibraries(facts: SetupFacts, { glibc, libraries = [] }: PackageFacts): string[] {
  if (compareReleases(facts.glibc, glibc) < 0)
    return [
      `has glibc ${facts.glibc}, and the package needs ${glibc}: upgrade the host, or give a --package that was built on a system as old`,
    ];
  return libraries
    .filter((name) => facts.missingLibraries.includes(name))
    .filter((name) => name !== LIBATOMIC || facts.packageManager === undefined)
    .map((name) => `lacks ${name}, which the package needs: install ${LIBRARIES.get(name)}`);
}

/** Node needs libatomic, which a minimal system lacks. Returns the distribution's package if the host must get it first. */
export function findLibatomicPackage(facts: SetupFacts, { libraries = [] }: PackageFacts) {
  if (!libraries.includes(LIBATOMIC) || !facts.missingLibraries.includes(LIBATOMIC))
    return undefined;
  return facts.packageManager && LIBATOMIC_PACKAGES[facts.packageManager];
}

/** Returns the drawbacks of a package. @param isOwn The user has named no package. */
export function warnOfPackage(facts: PackageFacts, isOwn: boolean, nowMs: number): string[] {
  const use = isOwn
    ? 'run this command with FOLDER/bin first in PATH; a shoal that contains its Node needs a new package'
    : 'make a new package';
  return checkNodeSupport(
    facts.nodeMajor,
    nowMs,
    `${use}, with 'npm run package -- --node FOLDER/bin/node'`,
  );
}

const ENGINE_REMEDIES = {
  offered: 'repeat this command with --install-engine',
  none: 'install Docker or podman',
  docker: "start Docker with 'systemctl enable --now docker'",
  podman: `enable podman's socket with '${PODMAN_SOCKET_ON}'`,
};

/** The engine that each package manager installs: its package, and the unit that opens its socket. */
const ENGINE_PACKAGES = {
  'apt-get': { name: 'docker.io', unit: 'docker' },
  dnf: { name: 'podman', unit: 'podman.socket' },
} as const;
export type EnginePackage = (typeof ENGINE_PACKAGES)[keyof typeof ENGINE_PACKAGES];

/** Returns the engine that a host's distribution offers, if the host has none. */
export function findEnginePackage({ hasEngine, installedEngine, packageManager }: SetupFacts) {
  if (hasEngine || installedEngine !== 'none') return undefined;
  return packageManager && ENGINE_PACKAGES[packageManager];
}

/** Names the hosts that have no socket of an engine, with what each needs. */
export function warnOfEngines(hosts: readonly SurveyedHost[]): string[] {
  return Object.entries(ENGINE_REMEDIES).flatMap(([state, remedy]) => {
    const bare = hosts.filter(
      ({ facts }) =>
        !facts.hasEngine &&
        state === (findEnginePackage(facts) ? 'offered' : facts.installedEngine),
    );
    if (bare.length === 0) return [];
    return `no container engine on ${bare.map(({ name }) => name).join(', ')}: only tasks of the image host run there until you ${remedy}`;
  });
}

/** Such a host should have an agent. Any other without one can be installed again. */
export const isSetUp = (facts: SetupFacts) => facts.installation === 'deb' || facts.hasSwarmState;

/** Returns what keeps a host from becoming, or from being, one of these members. */
export function checkMembership(
  { facts, agent }: SurveyedHost,
  members: readonly SetupMember[],
): string[] {
  const leave = "run 'shoal swarm leave' there first";
  if (agent === undefined && isSetUp(facts))
    return [
      facts.installation === 'none'
        ? "has the keys of a swarm in /var/lib/shoal: run 'shoal install' there to use them, or move the directory away"
        : "has Shoal, but its agent does not answer: see 'systemctl status shoal' there",
    ];
  if (agent?.state === 'active')
    return members.some(({ id }) => id === agent.nodeId)
      ? []
      : [`is a member of another swarm: ${leave}`];
  if (agent?.state === 'joining') return [];
  if (agent !== undefined && agent.state !== 'inactive')
    return [`is in a swarm, in the state ${agent.state}: see 'shoal status' there, or ${leave}`];
  if (facts.takenPorts.length === 0) return [];
  return [
    `has a program on port ${facts.takenPorts.join(', ')}, which Shoal needs: stop it, or use 'shoal import' if it is Docker's swarm mode`,
  ];
}

export const hostnameOf = ({ facts, agent }: SurveyedHost) => agent?.name ?? facts.hostname;

/** Returns why a host duplicates an earlier one of the list, or a member. */
export function checkDuplicates(
  host: SurveyedHost,
  hosts: readonly SurveyedHost[],
  members: readonly SetupMember[],
): string[] {
  const earlier = hosts.slice(0, hosts.indexOf(host));
  const same = earlier.find(({ facts }) => facts.identity === host.facts.identity);
  if (same !== undefined) return [`is the same host as ${same.name}: name it once`];
  // A member whose agent is unreachable or locked would be told to remove its own node.
  const mayBeMember = host.agent ? host.agent.state !== 'inactive' : isSetUp(host.facts);
  if (mayBeMember) return [];
  const name = hostnameOf(host);
  const isNamesake = (other: string) => other.toLowerCase() === name.toLowerCase();
  const rename = "change it with 'hostnamectl set-hostname NAME'";
  const namesake = earlier.find((other) => isNamesake(hostnameOf(other)));
  if (namesake !== undefined)
    return [`has the host name ${name}, which ${namesake.name} also uses: ${rename}`];
  const member = members.find(({ hostname }) => isNamesake(hostname));
  if (member === undefined) return [];
  const demote = member.isManager ? `shoal node demote ${member.id} && ` : '';
  return [
    `has the host name ${name}, which a node of the swarm already uses: ${rename}, or run '${demote}shoal node rm ${member.id}' if that node is gone`,
  ];
}
