// A guest with Debian 13's SELinux policy, podman and Docker. Debian 12's policy has no module for containers.
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { openApt } from '../../scripts/tools.mjs';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { scratch } from '../e2e/support/lab.ts';
import type { Teardown } from '../e2e/support/process.ts';
import { buildRootfs } from '../support/image.ts';
import { findPortableNode } from '../support/portable-node.ts';
import { KERNELS_CACHE } from './machine.ts';
import { fetchKernel, fetchSystem } from './packages.ts';
import { X64 } from './platforms.ts';
import { ShellGuest } from './shell-guest.ts';

const PACKAGES =
  `base-files base-passwd bash busybox-static coreutils crun curl dash docker.io findutils grep iproute2
  libatomic1 libstdc++6 mawk mount netbase nftables podman procps sed selinux-policy-default tar util-linux`.split(
    /\s+/,
  );

/**
 * Compiles the policy, as the package's installation would. The domains of the agent and the engines are permissive,
 * because their programs come from a share without labels. The rules for containers are Debian's, and are enforced.
 */
const COMPILE_POLICY = `cd /usr/share/selinux/default
  printf '(typepermissive %s)\\n' kernel_t initrc_t dockerd_t podman_t >/tmp/host.cil
  semodule -n -s default -i /tmp/host.cil $(sed 's/.*/-i&.pp.bz2/' .modules)
  printf 'SELINUX=permissive\\nSELINUXTYPE=default\\n' >/etc/selinux/config`;

/** The engines write to /etc, which is a read-only share. */
const ENFORCE = `cp -a /etc /tmp/etc; mount --bind /tmp/etc /etc
  /modprobe -a overlay dummy
  load_policy -i
  mkdir -p /dev/shm /srv /run/lock /run/containers /run/docker /run/containerd /var/tmp /var/lib/containers /var/lib/docker
  mount -t tmpfs shm /dev/shm
  restorecon /; restorecon -RF /dev /etc /run /srv /var/lib
  sysctl -q kernel.printk_ratelimit=0
  setenforce 1
  ip link add eth0 up type dummy
  ip address add 192.0.2.1/24 dev eth0`;

/** A tar file with busybox, Caddy and curl. */
export const ROOTFS = '/opt/test/rootfs.tar';

export async function bootEnforcing(t: Teardown): Promise<ShellGuest> {
  const tools = scratch(t);
  cpSync(findPortableNode(), join(tools, 'node'));
  cpSync(buildRootfs({ programs: ['caddy', 'curl'] }), join(tools, 'rootfs.tar'));
  const trixie = openApt(join(KERNELS_CACHE, 'apt-amd64'), 'trixie');
  const system = fetchSystem(trixie, PACKAGES, KERNELS_CACHE);
  if (!existsSync(join(system, 'etc/selinux/config')))
    execFileSync('chroot', [system, 'sh', '-ec', COMPILE_POLICY], { stdio: 'pipe' });
  const { apt, board } = X64.prepare(KERNELS_CACHE, tools);
  const shares = [
    ...['/usr', '/etc'].map((path) => ({ host: join(system, path), guest: path })),
    { host: packageRoot(), guest: packageRoot() },
    { host: tools, guest: '/opt/test' },
  ];
  const guest = await ShellGuest.boot(t, {
    name: 'selinux',
    kernel: fetchKernel('6.12', { apt, series: X64.series }, KERNELS_CACHE),
    kernelOptions: 'security=selinux log_buf_len=16M',
    board: { ...board, node: '/opt/test/node', shares },
    hardware: ['-smp', '1', '-m', '4096'],
  });
  await guest.sh(ENFORCE);
  return guest;
}
