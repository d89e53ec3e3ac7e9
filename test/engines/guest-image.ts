// The disk of a Debian 13 server with Docker, built once from the mirror that this machine's apt uses.
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { findMirror } from '../../scripts/tools.mjs';
import { must } from '../e2e/support/process.ts';
import { TOOLS_CACHE } from '../support/tools.ts';

const BUILD_MS_MAX = 30 * 60_000;

/** Neither Node nor a compiler is among these. AppArmor and dbus are part of every installation by Debian's installer. */
const PACKAGES = `apparmor busybox ca-certificates curl dbus docker-buildx docker-cli docker.io e2fsprogs gdb-minimal
  initramfs-tools iproute2 iputils-ping libatomic1 libpam-systemd linux-image-amd64 nftables openssh-server procps sudo systemd-sysv
  udev zstd`;

/** An initrd with all drivers takes long to unpack under emulation. */
const BEFORE_PACKAGES = `set -e; cd "$1"
  mkdir -p etc/initramfs-tools/conf.d usr/share/initramfs-tools/modules.d
  echo MODULES=list >etc/initramfs-tools/conf.d/guest
  printf '%s\\n' virtio_pci virtio_blk ext4 crc32c >usr/share/initramfs-tools/modules.d/guest`;

/** mmdebstrap copies this machine's name and resolvers. Timers would take the processor at random times. */
const AFTER_PACKAGES = `set -e; cd "$1"
  rm -rf etc/hostname etc/resolv.conf etc/systemd/system/timers.target.wants
  echo 'nameserver 127.0.0.1' >etc/resolv.conf
  chroot . systemctl enable systemd-networkd
  chroot . /usr/lib/systemd/systemd-update-done`;

const BUILD = `cd "$FOLDER"
  apt-config dump Acquire::http Acquire::https >proxies.conf
  mmdebstrap --mode=root --variant=minbase --architectures=amd64 --include="$PACKAGES" \\
    --aptopt=proxies.conf --dpkgopt=force-unsafe-io \\
    --essential-hook="$BEFORE_PACKAGES" --customize-hook="$AFTER_PACKAGES" trixie root "$MIRROR"
  rm root/etc/apt/apt.conf.d/99mmdebstrap proxies.conf
  cp -L root/vmlinuz root/initrd.img .
  mke2fs -q -t ext4 -E lazy_itable_init=0 -d root disk.raw 8G
  rm -rf --one-file-system root`;

export interface GuestImage {
  readonly kernel: string;
  readonly initrd: string;
  /** An ext4 file system without a partition table. */
  readonly disk: string;
}

/** Returns the cached image, or builds it. A change of the recipe replaces the image. */
export async function ensureGuestImage(): Promise<GuestImage> {
  const recipe = { PACKAGES, BEFORE_PACKAGES, AFTER_PACKAGES, BUILD };
  const cache = join(TOOLS_CACHE, 'guest');
  const digest = createHash('sha256').update(JSON.stringify(recipe)).digest('hex');
  const folder = join(cache, digest.slice(0, 12));
  if (!existsSync(folder)) {
    // Renamed into place: an interrupted run leaves no half of an image in the cache.
    const partial = `${folder}.partial`;
    rmSync(cache, { recursive: true, force: true });
    mkdirSync(partial, { recursive: true });
    // The mounts and processes of an interrupted build end with these namespaces.
    const unshare = ['unshare', '--pid', '--mount-proc', '--uts', '--kill-child'];
    await must(['setpriv', '--pdeathsig=KILL', ...unshare, 'sh', '-ec', BUILD], {
      env: { ...recipe, FOLDER: partial, MIRROR: findMirror() },
      timeoutMs: BUILD_MS_MAX,
    });
    renameSync(partial, folder);
  }
  return {
    kernel: join(folder, 'vmlinuz'),
    initrd: join(folder, 'initrd.img'),
    disk: join(folder, 'disk.raw'),
  };
}
