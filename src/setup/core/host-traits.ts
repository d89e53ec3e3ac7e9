// The properties of a host that change what Shoal can do there. `node add` prints those that apply in its plan.
import type { SetupFacts } from '../wire/facts.ts';

interface PlannedHost {
  readonly name: string;
  readonly facts: SetupFacts;
  /** ssh has dialled this address, which none of the host's interfaces has. */
  readonly natAddress?: string | undefined;
  readonly advertised?: string | undefined;
  readonly isManager?: boolean;
}

interface HostTrait {
  /** An `error` stops the command before any upload. */
  readonly severity: 'error' | 'warning' | 'note';
  /** Returns the text for a host that has the trait. An error's text continues the host's name. */
  describe(host: Omit<PlannedHost, 'name'>): string | false;
}

const SLOWER = 'the slower userspace data path';

function describeDataPath({ kernel, machine, isUserNamespace, missingModules }: SetupFacts) {
  if (isUserNamespace)
    return `an unprivileged container cannot load eBPF, so overlays take ${SLOWER}: use a virtual machine for full speed`;
  if (missingModules.length > 0)
    return `the kernel lacks ${missingModules.join(', ')}, so overlays take ${SLOWER}: install the distribution's extra kernel modules`;
  const needed = machine === 'aarch64' ? '5.18' : '5.17';
  const [version = needed] = /^\d+\.\d+/.exec(kernel) ?? [];
  if (version.localeCompare(needed, 'en', { numeric: true }) >= 0) return false;
  // Red Hat backports eBPF without changing the version number, so only the agent's own probe can tell.
  return /\.el\d/.test(kernel)
    ? `Linux ${version} needs backports for the eBPF data path: 'shoal status' says if the node takes ${SLOWER}`
    : `Linux ${version} allows only ${SLOWER}: install Linux ${needed} or later for eBPF`;
}

const HOST_TRAITS: readonly HostTrait[] = [
  {
    severity: 'error',
    describe: ({ facts }) =>
      facts.is32BitOnly &&
      facts.machine.endsWith('64') &&
      'has a 32-bit userland on its 64-bit kernel: install the 64-bit edition of its operating system',
  },
  {
    severity: 'note',
    describe: ({ natAddress, advertised }) =>
      natAddress !== undefined &&
      natAddress === advertised &&
      'behind NAT, advertising the address that ssh dialled: make sure that this address is static',
  },
  {
    severity: 'note',
    describe: ({ natAddress, advertised, isManager }) =>
      natAddress !== undefined &&
      natAddress !== advertised &&
      `behind NAT, advertising an interface's address${isManager ? ": if hosts of other networks are to join later, name the NAT's address in --advertise-addr" : ''}`,
  },
  { severity: 'note', describe: ({ facts }) => describeDataPath(facts) },
  {
    severity: 'note',
    describe: ({ facts }) =>
      facts.isSelinuxEnforcing &&
      'SELinux is enforcing: add :z or :Z to bind mounts that containers must access',
  },
  {
    severity: 'warning',
    describe: ({ facts }) =>
      facts.lacksMemoryCgroup &&
      "the memory cgroup is off, so memory limits have no effect: add cgroup_enable=memory to the kernel's command line (/boot/firmware/cmdline.txt on Raspberry Pi OS), and reboot",
  },
  {
    severity: 'note',
    describe: ({ facts }) =>
      facts.lacksAes &&
      "the CPU has no AES instructions, so encrypted traffic uses ChaCha20-Poly1305, which is slower: in a virtual machine, choose the CPU type 'host'",
  },
];

export const findTraitErrors = (facts: SetupFacts): string[] =>
  HOST_TRAITS.flatMap(
    ({ severity, describe }) => (severity === 'error' && describe({ facts })) || [],
  );

/** Returns the lines for the plan. Hosts with the same trait share a line. */
export function describeTraits(hosts: readonly PlannedHost[]): string[] {
  return HOST_TRAITS.flatMap(({ severity, describe }) => {
    const texts = severity === 'error' ? [] : hosts.map(describe);
    return new Set(texts)
      .values()
      .filter(Boolean)
      .map((text) => {
        const names = hosts.filter((_, at) => texts[at] === text).map(({ name }) => name);
        return `${severity}: ${names.join(', ')}: ${text}`;
      })
      .toArray();
  });
}
