/** Tries each kernel feature that a rootless lab needs in a throwaway namespace, and explains the first that fails. */
import { spawnSync } from 'node:child_process';
import { isInstalled } from '../../base/io/is-installed.ts';
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import { toolFailed } from '../../cli/error.ts';
import { labStateError } from '../state.ts';
import { checkTunDevice } from '../tun-device.ts';

const PROBE_TIMEOUT_MS = 60_000;

const PACKAGES = {
  unshare: 'util-linux',
  nsenter: 'util-linux',
  setpriv: 'util-linux',
  flock: 'util-linux',
  mount: 'mount',
  ip: 'iproute2',
};

/** The last line of the output names the step that failed. Those that create a link are named after its module. */
const PROBE = `mount -n -t tmpfs probe /run
echo proc; mount -n -t proc proc /proc
echo sys; mount -n -r -t sysfs sysfs /sys
echo veth; ip link add probe0 type veth peer name probe1
echo bridge; ip link add probe2 type bridge
echo tun; ip tuntap add probe3 mode tap`;

/** Sysctls that restrict user namespaces: the name, the restricting value, and one that lifts the restriction. */
const RESTRICTIONS = [
  ...['user', 'mnt', 'net', 'pid', 'uts', 'ipc'].map(
    (kind) =>
      [`user.max_${kind}_namespaces`, '0', '15000', `${kind} namespaces are disabled`] as const,
  ),
  ['kernel.unprivileged_userns_clone', '0', '1', 'only root may create user namespaces'],
  ['kernel.apparmor_restrict_unprivileged_userns', '1', '0', 'AppArmor restricts user namespaces'],
] as const;

/** @throws CliError CLI_TOOL_FAILED or LAB_STATE, with the missing prerequisite and its remedy. */
export function checkRootlessSupport(): void {
  for (const [program, name] of Object.entries(PACKAGES))
    if (!isInstalled(program))
      throw toolFailed(program, `a lab needs ${program} in the PATH: install the package ${name}`);
  checkTunDevice();
  const flags = ['--map-root-user', '--mount', '--net', '--uts', '--ipc', '--pid', '--kill-child'];
  const { status, stdout, stderr, error } = spawnSync('unshare', [...flags, 'sh', '-ec', PROBE], {
    encoding: 'utf8',
    timeout: PROBE_TIMEOUT_MS,
  });
  if (status === 0) return;
  if (error !== undefined) throw toolFailed('unshare', `cannot run unshare: ${error.message}`);
  const [cause, remedy] = explainProbeFailure(stdout.trim().split('\n').at(-1) ?? '', readOrEmpty);
  throw labStateError(
    `cannot run a lab without root, because ${cause} (${stderr.split('\n')[0]}): ${remedy}, or run the lab as root`,
  );
}

/** @param step Empty if the namespaces could not be created, or granted no capabilities. */
export function explainProbeFailure(
  step: string,
  readFile: (path: string) => string,
): readonly [cause: string, remedy: string] {
  if (step === 'proc' || step === 'sys')
    return [
      `parts of /${step} are masked, so tasks cannot mount their own`,
      "start this container with '--security-opt systempaths=unconfined'",
    ];
  if (step !== '')
    return [`the kernel cannot create a ${step} device`, `run 'sudo modprobe ${step}'`];
  for (const [name, restricting, allowing, cause] of RESTRICTIONS)
    if (readFile(`/proc/sys/${name.replace('.', '/')}`).trim() === restricting)
      return [cause, `run 'sudo sysctl ${name}=${allowing}'`];
  if (readFile('/proc/self/uid_map') === '')
    return ['the kernel has no user namespaces', 'use a kernel with CONFIG_USER_NS'];
  if (readFile('/proc/self/status').includes('\nSeccomp:\t2'))
    return [
      'a seccomp filter is active and user namespaces are denied',
      "start this container with '--security-opt seccomp=unconfined --security-opt apparmor=unconfined'",
    ];
  return [
    'the system denies user namespaces',
    'check for a chroot, a security module, and the limits in /proc/sys/user',
  ];
}
