import { spawnSync } from 'node:child_process';
import {
  closeSync,
  ftruncateSync,
  mkdtempSync,
  openSync,
  rmSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { takeOriginalSoftLimit } from '../../base/io/descriptor-limits.ts';
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import { overlayResolvConf } from '../../model/resolv-conf.ts';

/**
 * Prepares the new namespaces, reports `ready` on file descriptor 3, waits there until the networks are attached, and
 * executes the command. If the other end closes first, the command is not started.
 *
 * `nscd` and systemd-resolved would resolve names with the host's configuration instead of resolv.conf, so their
 * sockets are hidden by bind mounts.
 */
const GATE_SCRIPT = `
hostname=$1 resolv=$2 hosts=$3 workdir=$4 descriptors=$5
shift 5
set -e
{ printf %s "$hostname" >/proc/sys/kernel/hostname || hostname "$hostname"; } 2>/dev/null ||
  echo 'shoal: /proc/sys is read-only and hostname(1) failed: the command keeps the name of this host' >&2
if command -v ip >/dev/null; then ip link set lo up; fi
if [ -e /etc/resolv.conf ]; then mount --bind "$resolv" /etc/resolv.conf
else echo 'shoal: this host has no /etc/resolv.conf to replace: DNS names may not resolve' >&2; fi
if [ -e /etc/hosts ]; then mount --bind "$hosts" /etc/hosts; fi
for socket in /run/nscd/socket /run/systemd/resolve/io.systemd.Resolve; do
  if [ -S "$socket" ]; then mount --bind /dev/null "$socket" || :; fi
done
set +e
echo ready >&3
read -r go <&3 || exit 125
exec 3>&-
if [ -n "$descriptors" ]; then ulimit -Sn "$descriptors"; fi
if [ -n "$workdir" ]; then cd -- "$workdir" || exit 126; fi
exec "$@"
`;

export type SandboxFiles = ReturnType<typeof makeSandboxFiles>;

/** Makes the files that are mounted over those of the host. */
export function makeSandboxFiles() {
  const folder = mkdtempSync(join(tmpdir(), 'shoal-run-'));
  const resolvConf = join(folder, 'resolv.conf');
  const hosts = join(folder, 'hosts');
  writeFileSync(resolvConf, overlayResolvConf(readOrEmpty('/etc/resolv.conf')), { mode: 0o644 });
  const fd = openSync(hosts, 'w', 0o644);
  /** Rewrites `/etc/hosts` in place, because the file is mounted; works after `unlink`. */
  const writeHosts = (hostname: string, addresses: readonly string[]) => {
    ftruncateSync(fd);
    writeSync(fd, formatHosts(hostname, addresses), 0);
  };
  writeHosts('localhost', []);
  /** Unlinks the files once they are mounted, so that a killed process leaves none behind. */
  const unlink = () => rmSync(folder, { recursive: true, force: true });
  const close = () => {
    unlink();
    closeSync(fd);
  };
  return { resolvConf, hosts, unlink, writeHosts, close };
}

/** @param addresses With or without prefix length. */
export function formatHosts(hostname: string, addresses: readonly string[]): string {
  const own = addresses.map((address) => `${address.replace(/\/\d+$/, '')}\t${hostname}`);
  return ['127.0.0.1\tlocalhost', '::1\tlocalhost ip6-localhost ip6-loopback', ...own, ''].join(
    '\n',
  );
}

/**
 * The command line that creates the namespaces and executes the command, all in one process with one pid. With a
 * suitable `setpriv` the kernel kills it when this process is killed.
 */
export function sandboxCommandLine(
  files: SandboxFiles,
  hostname: string,
  workdir: string | undefined,
  command: readonly string[],
): readonly string[] {
  const namespaces = ['--net', '--mount', '--uts', '--ipc', '--propagation', 'private'];
  const gate = ['/bin/sh', '-c', GATE_SCRIPT, 'shoal', hostname, files.resolvConf, files.hosts];
  const args = [workdir ?? '', `${takeOriginalSoftLimit() ?? ''}`, ...command];
  const whole = ['unshare', ...namespaces, '--', ...gate, ...args];
  const guard = ['--pdeathsig', 'KILL', '--'];
  // busybox's `setpriv` lacks the option, and some hosts have no `setpriv`.
  const canGuard = spawnSync('setpriv', [...guard, 'true'], { stdio: 'ignore' }).status === 0;
  return canGuard ? ['setpriv', ...guard, ...whole] : whole;
}
