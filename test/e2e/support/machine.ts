import { dirname } from 'node:path';
import { until } from '../../support/until.ts';
import { scratch } from './lab.ts';
import { EVENT_TIMEOUT_MS, must, start, type Teardown } from './process.ts';

const BOOT = `
  mount -t tmpfs changes "$0"
  for name in etc usr var; do
    mkdir "$0/$name" "$0/$name.work"
    mount -t overlay -o "lowerdir=/$name,upperdir=$0/$name,workdir=$0/$name.work" overlay /$name
  done
  # Hides an installation on the real host, and its sockets.
  rm -rf /etc/shoal
  mkdir -p /var/lib/shoal; mount -t tmpfs data /var/lib/shoal
  mount -t tmpfs run /run
  ip link set lo up
  eval "$1"
  echo booted
  # Reaps orphans, as init does.
  sleep infinity & wait`;

const LONE_LINK = `
  ip link add eth0 up type veth peer name wire
  ip link set wire up
  ip address add 192.0.2.1/24 dev eth0`;

/** A host on which packages can be installed: its processes, network and changes to system folders end with the test. */
export class Machine {
  /** This is the id of a process in its network namespace. */
  readonly pid: number;

  private constructor(pid: number) {
    this.pid = pid;
  }

  /** @param prepare A shell script that ends the boot. */
  static async boot(t: Teardown, prepare = LONE_LINK): Promise<Machine> {
    const unshare = ['unshare', '--net', '--pid', '--mount-proc', '--kill-child'];
    const { child, output } = start(t, [
      'setpriv',
      '--pdeathsig=KILL',
      ...unshare,
      'bash',
      '-ec',
      BOOT,
      scratch(t),
      prepare,
    ]);
    await until('the machine has booted', EVENT_TIMEOUT_MS, () => {
      if (child.exitCode !== null) throw new Error(output());
      return output().includes('booted\n');
    });
    return new Machine(child.pid!);
  }

  /** Runs a shell script. Throws if it fails. @returns Its output. */
  async sh(script: string): Promise<string> {
    return (await must(this.argv(script), { timeoutMs: 120_000 })).trim();
  }

  /** The command that runs a shell script on the machine. */
  argv(script: string): string[] {
    const enter = [
      'nsenter',
      `--target=${this.pid}`,
      '--mount',
      '--net',
      `--pid=/proc/${this.pid}/ns/pid_for_children`,
    ];
    const path = `${dirname(process.execPath)}:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin`;
    return [...enter, 'env', '-i', `PATH=${path}`, 'HOME=/run', 'bash', '-ec', script];
  }
}
