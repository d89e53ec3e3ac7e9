import { join } from 'node:path';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { removeCgroup } from '../../src/lab/cgroups.ts';
import { Machine } from '../e2e/support/machine.ts';
import { launch, must, type Running, run, type Teardown } from '../e2e/support/process.ts';
import { own } from '../support/cleanup/index.ts';
import { keepLog } from '../support/logs.ts';
import { until } from '../support/until.ts';

/** Programs start slowly on a busy machine. */
export const START_TIMEOUT_MS = 90_000;

/** The parent of the control groups that a host's programs create. */
export const CGROUP = `shoal-hosts-${process.pid}`;

/**
 * Keeps the host's programs from the kernel's global settings: /sys and /proc/sys are read-only, except for those of
 * the network namespace. A new namespace inherits the real host's IPv4 settings, so those that matter are reset.
 */
const boot = (name: string, hasCgroups: boolean) => `
  mkdir /run/cgroup /run/lock
  ${hasCgroups ? 'mount --rbind /sys/fs/cgroup /run/cgroup' : ''}
  umount -l /sys; mount -t sysfs -o ro sys /sys
  ${hasCgroups ? 'mount --move /run/cgroup /sys/fs/cgroup' : ''}
  mount --bind /proc/sys/net /proc/sys/net; mount --rbind /proc/sys /proc/sys; mount -o remount,bind,ro /proc/sys
  sysctl -qw net.ipv4.ip_forward=0 net.ipv4.conf.{all,default}.rp_filter=0 net.ipv6.conf.default.accept_dad=0
  rm -rf /etc/resolv.conf /etc/docker /etc/systemd/network /etc/wireguard /usr/local/bin/shoal
  echo 'nameserver 127.0.0.1' >/etc/resolv.conf
  mkdir /etc/shoal; echo '{"hostname": "${name}", "engine-socket": "none"}' >/etc/shoal/agent.json
  ln -s '${join(packageRoot(), 'bin/shoal')}' /usr/local/bin/shoal`;

/** A machine of a site, with its own /etc, /usr, /var and /run. Shoal has its default paths there. */
export class Host {
  readonly #machine: Machine;
  /** The latest process of each name. */
  readonly #daemons = new Map<string, Running>();

  private constructor(machine: Machine) {
    this.#machine = machine;
  }

  /** @param hasCgroups Whether it sees the real host's control groups, which a container engine needs. */
  static async boot(t: Teardown, name: string, hasCgroups = false): Promise<Host> {
    if (hasCgroups) {
      own('cgroup', CGROUP);
      t.teardown(() =>
        until('the cgroups are removed', START_TIMEOUT_MS, () => removeCgroup(CGROUP)),
      );
    }
    const host = new Host(await Machine.boot(t, boot(name, hasCgroups)));
    t.teardown(() => t.passing?.() === false && keepLog(name, host.outputOf('agent')));
    return host;
  }

  get netnsPath(): string {
    return `/proc/${this.#machine.pid}/ns/net`;
  }

  /** Runs a shell script. Throws if it fails. @returns Its output. */
  async sh(script: string): Promise<string> {
    const { code, stdout, stderr } = await run(this.#argv(script), { timeoutMs: START_TIMEOUT_MS });
    if (code !== 0) throw new Error(`exit ${code}: ${(stderr || stdout || script).trim()}`);
    return stdout.trim();
  }

  async succeeds(script: string): Promise<boolean> {
    return (await run(this.#argv(script))).code === 0;
  }

  /** Starts a program that ends with the host, and waits until the script `ready` succeeds. */
  async start(name: string, command: string, ready = 'true'): Promise<void> {
    const running = launch(this.#argv(`echo $$ >/run/${name}.started; exec ${command}`));
    this.#daemons.set(name, running);
    await until(`${name} is ready`, START_TIMEOUT_MS, () => {
      if (running.child.exitCode !== null) throw new Error(`${name} exited: ${running.output()}`);
      return this.succeeds(ready);
    });
  }

  async stop(name: string): Promise<void> {
    await this.sh(`kill $(cat /run/${name}.started)`);
    const child = this.#daemons.get(name)?.child;
    await until(
      `${name} has exited`,
      START_TIMEOUT_MS,
      () => (child?.exitCode ?? child?.signalCode) !== null,
    );
  }

  outputOf(name: string): string {
    return this.#daemons.get(name)?.output() ?? '';
  }

  /** Creates a cable to another host, and sets both ends up. */
  async connect(link: string, other: Host, otherLink: string): Promise<void> {
    await must([
      ...['nsenter', `--net=${this.netnsPath}`, 'ip', 'link', 'add', link, 'up', 'type', 'veth'],
      ...['peer', 'name', otherLink, 'netns', String(other.#machine.pid)],
    ]);
    await other.sh(`ip link set ${otherLink} up`);
  }

  /** No program may load or unload a module of the kernel. */
  #argv(script: string): string[] {
    return ['setpriv', '--bounding-set=-sys_module', ...this.#machine.argv(script)];
  }
}
