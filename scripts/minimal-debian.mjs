// A Debian system with only the README's prerequisites, and a way to run a command on a copy of this checkout in it.
import { spawn, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './setup.mjs';
import { TOOLS_CACHE } from './tool-paths.mjs';
import { findMirror } from './tools.mjs';

/** Mounts and processes end with these namespaces, even if this process is killed. */
const UNSHARE = ['--pdeathsig=KILL', 'unshare', '--pid', '--mount-proc', '--uts', '--kill-child'];

const BOOTSTRAP = `
  apt-config dump Acquire::http Acquire::https >proxies.conf
  mmdebstrap --quiet --mode=root --variant=minbase --include=g++,git,curl,iproute2,util-linux,libatomic1 \\
    --aptopt=proxies.conf --dpkgopt=force-unsafe-io bookworm partial "$MIRROR"
  rm partial/etc/apt/apt.conf.d/99mmdebstrap proxies.conf
  echo minimal >partial/etc/hostname
  echo 'nameserver 127.0.0.1' >partial/etc/resolv.conf
  printf '%s\\n' '127.0.0.1 localhost minimal' '::1 localhost' >partial/etc/hosts
  chroot partial useradd --create-home user`;

/**
 * Debian 12's own Node is too old, so the system gets this machine's Node, which needs libatomic, and npm. The clone includes
 * uncommitted changes and the installed dependencies, but no build output. Only the labs need the compiler, so a user, who
 * cannot run them, builds without it.
 */
const POPULATE = `
  cp -a "$IMAGE/." .
  [ "$ACCOUNT" = root ] || rm usr/bin/*++*
  cp "$NODE" usr/local/bin/node
  cp -rL "$(dirname "$(realpath "$(command -v npm)")")/.." usr/local/lib/npm
  ln -s ../lib/npm/bin/npm-cli.js usr/local/bin/npm
  clone=.$ACCOUNT_HOME/shoal
  git clone --quiet --no-hardlinks --no-checkout "$CHECKOUT" "$clone"
  { git -C "$CHECKOUT" ls-files -z --cached --others --exclude-standard; printf 'node_modules\\0'; } |
    tar -C "$CHECKOUT" -c --ignore-failed-read --exclude=node_modules/.cache --null -T - | tar -C "$clone" -x
  git -C "$clone" reset --quiet
  chroot . chown -R "$ACCOUNT:" "$ACCOUNT_HOME"`;

/**
 * Uses pivot_root, because a chroot would not survive setns(2) into a task's mount namespace. The system has an address
 * and a default route like a real machine, but its link leads nowhere. The shell stays as PID 1 to reap orphans.
 */
const ENTER = `
  hostname minimal
  mount --bind . .
  cd "$PWD"
  mount -t proc proc proc
  mount -t sysfs sysfs sys
  mount --rbind /sys/fs/cgroup sys/fs/cgroup
  mount --rbind /dev dev
  mount -t tmpfs tmpfs dev/shm
  mount -t tmpfs -o mode=755 tmpfs run
  ip link add eth0 type veth peer name nowhere
  for link in lo eth0 nowhere; do ip link set "$link" up; done
  ip address add 172.31.255.2/30 dev eth0
  ip route add default via 172.31.255.1
  pivot_root . mnt
  umount --lazy /mnt
  cd "$ACCOUNT_HOME/shoal"
  setpriv --reuid="$ACCOUNT" --regid="$ACCOUNT" --init-groups --reset-env "$@"
  exit`;

/** Returns the directory of the cached root filesystem, which is rebuilt when its recipe changes. */
function ensureImage() {
  const cache = join(TOOLS_CACHE, 'minimal');
  const image = join(cache, createHash('sha256').update(BOOTSTRAP).digest('hex').slice(0, 12));
  if (existsSync(image)) return image;
  process.stderr.write(`installing a minimal Debian in ${image}\n`);
  rmSync(cache, { recursive: true, force: true });
  mkdirSync(cache, { recursive: true });
  const { status } = spawnSync('setpriv', [...UNSHARE, 'sh', '-ec', BOOTSTRAP], {
    cwd: cache,
    env: { ...process.env, MIRROR: findMirror() },
    stdio: ['ignore', 2, 2],
  });
  if (status !== 0)
    throw new Error('cannot install Debian: this needs mmdebstrap and a reachable apt mirror');
  renameSync(join(cache, 'partial'), image);
  return image;
}

/**
 * Runs a command in a fresh copy of the system, without network access, and returns whether it succeeded.
 *
 * @param {string} directory An empty directory, which becomes `/`. The caller deletes it.
 * @param {'root' | 'user'} account
 * @param {readonly string[]} argv
 */
export async function runInMinimalDebian(directory, account, argv) {
  const env = {
    PATH: process.env['PATH'],
    IMAGE: ensureImage(),
    NODE: process.execPath,
    CHECKOUT: root,
    ACCOUNT: account,
    ACCOUNT_HOME: account === 'root' ? '/root' : '/home/user',
  };
  const args = [...UNSHARE, '--net', 'sh', '-ec', POPULATE + ENTER, 'sh', ...argv];
  const child = spawn('setpriv', args, { cwd: directory, env, stdio: 'inherit' });
  // unshare ignores the gentler signals while it waits.
  const kill = () => child.kill('SIGKILL');
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'];
  for (const signal of signals) process.on(signal, kill);
  const [code] = await once(child, 'close');
  for (const signal of signals) process.off(signal, kill);
  return code === 0;
}
