import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { removeCgroup } from '../../../src/lab/cgroups.ts';
import { own } from '../../support/cleanup/index.ts';
import { keepLog } from '../../support/logs.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';
import { scratch } from './lab.ts';
import { type Finished, launch, must, type Running, run, type Teardown } from './process.ts';

const BOOT_MS_MAX = 90_000;

/** Where the unified hierarchy of control groups is mounted. */
const CGROUPS = ['/sys/fs/cgroup', '/sys/fs/cgroup/unified'].find((folder) =>
  existsSync(join(folder, 'cgroup.procs')),
);

export const cannotBootSystemd =
  (CGROUPS === undefined && 'needs cgroup v2') || skipUnless('/lib/systemd/systemd');

/**
 * Makes the disk, an overlay in memory, and boots it again and again. Only the journal stays enabled: other units, such as
 * systemd-sysctl, would change the kernel that the real host shares.
 */
const FIRMWARE = `
  mount -t tmpfs disk "$DIR"
  cd "$DIR"; mkdir changes work root
  mount -t overlay -o "lowerdir=$IMAGE,upperdir=changes,workdir=work" overlay root
  cd root
  rm -rf etc/systemd/system etc/fstab etc/shoal etc/docker etc/init.d var/lib/shoal var/lib/docker var/lib/containerd
  rm -rf var/log/journal usr/sbin/policy-rc.d {lib,usr/lib}/systemd/{system/*.target.wants,system-generators}
  mkdir -p etc/systemd/system/sysinit.target.wants var/log/journal packages
  ln -s /lib/systemd/system/systemd-journal-flush.service etc/systemd/system/sysinit.target.wants/
  tr -d - </proc/sys/kernel/random/uuid >etc/machine-id
  # containerd paces its garbage collector by the duration of a collection. With a disk in memory it would wake every few ms.
  [ ! -d etc/containerd ] || printf '%s\\n' 'version = 2' 'disabled_plugins = ["io.containerd.grpc.v1.cri"]' \\
    '[plugins."io.containerd.gc.v1.scheduler"]' 'pause_threshold = 0.0' >etc/containerd/config.toml
  mount --bind -o ro "$PACKAGES" packages
  while :; do
    # The kernel ends the first process of a PID namespace with SIGHUP for a reboot, and with SIGINT for a power off.
    unshare --pid --mount --net --uts --ipc --fork bash -ec "$BOOT" || echo "halted: $(kill -l $?)"
    find "$CGROUP" -mindepth 1 -depth -type d -delete
    while [ -e "$DIR/off" ]; do sleep 0.1; done
  done`;

/** Prepares what a container manager gives systemd. /sys and /proc/sys are read-only, except for the network's settings. */
const BOOT = `
  echo 0 >"$CGROUP/cgroup.procs"
  mount -t proc proc proc
  mount -t sysfs -o ro sys sys
  mount -t tmpfs -o mode=755 run run
  mount -t tmpfs -o mode=755 dev dev
  mkdir dev/net dev/pts dev/shm
  for name in null zero full random urandom tty net/tun; do cp -a "/dev/$name" "dev/$name"; done
  mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts; ln -s pts/ptmx dev/ptmx
  mount --bind proc/sys/net proc/sys/net; mount --rbind proc/sys proc/sys; mount -o remount,bind,ro proc/sys
  cat /proc/sys/kernel/random/uuid >run/boot-id; mount --bind run/boot-id proc/sys/kernel/random/boot_id
  ip link add eth0 up type veth peer name wire
  ip link set wire up
  ip address add 192.0.2.1/24 dev eth0
  pivot_root . mnt; cd /; umount -l mnt
  exec unshare --cgroup sh -ec 'mount -t cgroup2 cgroup /sys/fs/cgroup
    exec env -i container=test /lib/systemd/systemd --unit=multi-user.target'`;

const JOURNAL = 'journalctl -q --no-pager -o short-precise';
/** podman logs each request, and those that succeed would hide its errors. */
const JOURNALS = {
  shoal: `${JOURNAL} -u shoal`,
  engine: `${JOURNAL} -u docker -u podman | sed '/HTTP.1.1" 20/d'`,
};

/** Gives the runner a host's journals of Shoal and of the engine. */
export async function keepJournals(host: Pick<SystemdHost, 'sh'>): Promise<void> {
  for (const [name, script] of Object.entries(JOURNALS))
    keepLog(name, await host.sh(script).catch((error) => `no journal: ${error}`));
}

let bootedCount = 0;

/** A host with systemd as process 1, in namespaces of its own: a power off ends only these. */
export class SystemdHost {
  readonly #cgroup: string;
  readonly #firmware: Running;
  readonly #disk: string;

  private constructor(cgroup: string, firmware: Running, disk: string) {
    this.#disk = disk;
    this.#cgroup = cgroup;
    this.#firmware = firmware;
  }

  /**
   * @param image A root file system with systemd, which stays unchanged.
   * @param packages Appears as `/packages`.
   */
  static async boot(t: Teardown, image: string, packages: string): Promise<SystemdHost> {
    const parent = /^0::(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1] ?? '/';
    const name = join(parent, `shoal-test-${process.pid}-${++bootedCount}`);
    const cgroup = join(CGROUPS ?? '', name);
    own('cgroup', name);
    mkdirSync(cgroup);
    const env = { DIR: scratch(t), IMAGE: image, PACKAGES: packages, CGROUP: cgroup, BOOT };
    const unshare = ['unshare', '--pid', '--mount-proc', '--net', '--uts', '--kill-child'];
    const firmware = launch(['setpriv', '--pdeathsig=KILL', ...unshare, 'bash', '-ec', FIRMWARE], {
      env,
    });
    const host = new SystemdHost(cgroup, firmware, env.DIR);
    t.teardown(async () => {
      if (t.passing?.() === false) await keepJournals(host);
      await firmware.stop('SIGKILL');
      await until('the control groups are removed', BOOT_MS_MAX, () => removeCgroup(name));
    });
    await host.#booted();
    return host;
  }

  /** This is the id of its systemd, as this machine sees it. */
  get pid(): number {
    const procs = readFileSync(join(this.#cgroup, 'init.scope/cgroup.procs'), 'utf8');
    return Number.parseInt(procs, 10);
  }

  /** Runs a shell script. Throws if it fails. @returns Its output. */
  async sh(script: string): Promise<string> {
    return (await must(this.#argv(script), { timeoutMs: 180_000 })).trim();
  }

  /** Runs a shell script. A failure is a result, not an error. */
  run(script: string, timeoutMs: number): Promise<Finished> {
    return run(this.#argv(script), { timeoutMs });
  }

  #argv(script: string): string[] {
    const target = `--target=${this.pid}`;
    const enter = ['nsenter', target, '--mount', '--net', '--uts', '--ipc', '--pid'];
    const env = ['env', '-i', 'PATH=/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/bin', 'HOME=/run'];
    return [...enter, '--cgroup', ...env, 'bash', '-ec', script];
  }

  /** Shuts the host down and waits until it has booted again. @returns How it ended, and the time until then. */
  async cycle(verb: 'reboot' | 'poweroff'): Promise<{ signal: string; tookMs: number }> {
    const halts = () => [...this.#firmware.output().matchAll(/^halted: (\w+)$/gm)];
    const count = halts().length;
    const startMs = performance.now();
    // The shutdown may end the command before it returns.
    await this.sh(`systemctl --no-block start ${verb}.target`).catch(() => {});
    const signal = await until('the host halts', 2 * BOOT_MS_MAX, () => halts()[count]?.[1]);
    const tookMs = performance.now() - startMs;
    await this.#booted();
    return { signal, tookMs };
  }

  /** Ends all processes at once. The disk is in memory, so it keeps what was not flushed. */
  async cutPower(): Promise<void> {
    writeFileSync(this.#switchFile, '');
    writeFileSync(join(this.#cgroup, 'cgroup.kill'), '1');
    await until(
      'the host is off',
      BOOT_MS_MAX,
      () => !existsSync(join(this.#cgroup, 'init.scope')),
    );
  }

  async restorePower(): Promise<void> {
    rmSync(this.#switchFile, { force: true });
    await this.#booted();
  }

  /** Shrinks the disk to what is in use, or gives it its size back. */
  async setDiskFull(isFull: boolean): Promise<void> {
    const { pid } = this.#firmware.child;
    const enter = [
      'nsenter',
      `--target=${pid}`,
      '--mount',
      `--pid=/proc/${pid}/ns/pid_for_children`,
    ];
    const size = isFull ? '$(df -k --output=used "$0" | tail -1 | tr -d " ")k' : '50%';
    // The kernel refuses the size if the host has written more meanwhile.
    const script = `until mount -o "remount,size=${size}" "$0"; do :; done`;
    await must([...enter, 'sh', '-c', script, this.#disk]);
  }

  get #switchFile(): string {
    return `/proc/${this.#firmware.child.pid}/root${this.#disk}/off`;
  }

  async #booted(): Promise<void> {
    await until('the host has booted', BOOT_MS_MAX, async () => {
      if (this.#firmware.child.exitCode !== null) throw new Error(this.#firmware.output());
      return await this.sh('systemctl is-active multi-user.target').catch(() => undefined);
    });
  }
}
