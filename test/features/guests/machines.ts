/** Two kinds of guest behind a TAP: a cheap model, and a real virtual machine. */
import { spawn } from 'node:child_process';
import { closeSync, mkdirSync } from 'node:fs';
import { inNetns, openPlainTap } from '../../../src/dataplane/io/index.ts';
import { scratch } from '../../e2e/support/lab.ts';
import { Netns } from '../../e2e/support/netns.ts';
import type { Teardown } from '../../e2e/support/process.ts';
import { KERNELS_CACHE } from '../../kernels/machine.ts';
import { fetchKernel } from '../../kernels/packages.ts';
import { X64 } from '../../kernels/platforms.ts';
import { ShellGuest } from '../../kernels/shell-guest.ts';

/** Runs a script in the guest, in a writable directory. Throws if it fails. */
export type Shell = (script: string) => Promise<string>;

interface Nic {
  /** The path of the TAP's namespace. */
  readonly netns: string;
  readonly tap: string;
  readonly mac: string;
}

/** A namespace whose `eth0` is a second TAP. Two `dd` processes copy the frames, as a hypervisor would. */
export async function bootModel(t: Teardown, { netns, tap, mac }: Nic): Promise<Shell> {
  const [guest, folder] = [await Netns.make(t), scratch(t)];
  const outer = inNetns(netns, () => openPlainTap(tap, 'ethernet'));
  const inner = inNetns(guest.path, () => openPlainTap('eth0', 'ethernet'));
  await guest.must(['ip', 'link', 'set', 'eth0', 'address', mac, 'up']);
  for (const [from, to] of [
    [outer, inner],
    [inner, outer],
  ]) {
    const copier = spawn('setpriv', ['--pdeathsig=KILL', 'dd', 'bs=64k'], {
      stdio: [from, to, 'ignore'],
    });
    const exited = new Promise((resolve) => copier.on('exit', resolve));
    t.teardown(async () => {
      copier.kill();
      await exited;
    });
  }
  for (const fd of [outer, inner]) closeSync(fd);
  return async (script) => (await guest.must(['sh', '-ec', `cd "$0"; ${script}`, folder])).trim();
}

/** Debian's kernel with a virtio NIC, which offloads checksums and segmentation to the host. */
export async function bootQemu(t: Teardown, { netns, tap, mac }: Nic): Promise<Shell> {
  mkdirSync(KERNELS_CACHE, { recursive: true });
  const { apt, board } = X64.prepare(KERNELS_CACHE, scratch(t));
  const kernel = fetchKernel('6.1', { apt, series: X64.series }, KERNELS_CACHE);
  const hardware = [
    '-nic',
    `tap,ifname=${tap},script=no,downscript=no,model=virtio-net-pci,mac=${mac}`,
  ];
  const guest = await ShellGuest.boot(t, { name: 'guest', board, kernel, netns, hardware });
  await guest.sh('/modprobe virtio_net; ip link set eth0 up');
  return (script) => guest.sh(`cd /tmp; ${script}`);
}

/** Configures the guest with busybox's DHCP client, and prints the lease. */
export const RUN_DHCP = `cat >hook <<'END'
#!/bin/sh
[ "$1" = bound ] || exit 0
ip link set eth0 mtu $mtu
ip address replace $ip/$mask dev eth0
printf 'nameserver %s\\nsearch %s\\n' $dns $domain >resolv.conf
echo "$ip/$mask mtu=$mtu dns=$dns name=$hostname.$domain router=$router routes=$staticroutes"
set -- $staticroutes
while [ $# -gt 0 ]; do ip route replace $1 via $2; shift 2; done
END
chmod +x hook
busybox udhcpc -fnq -t 30 -T 1 -i eth0 -O mtu -O staticroutes -s ./hook 2>/dev/null`;

/** Runs a command with the lease's name server. */
export const withNames = (command: string) =>
  `unshare --mount sh -ec 'mount --bind resolv.conf /etc/resolv.conf; ${command}'`;
