// A whole host under qemu, with its own kernel and control groups. Its only network device is a tap on a laptop's bridge.
import { scratch } from '../e2e/support/lab.ts';
import type { Machine } from '../e2e/support/machine.ts';
import { must, type Running, start, type Teardown } from '../e2e/support/process.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { ensureGuestImage } from './guest-image.ts';

export const cannotBootGuest =
  skipUnless('lab', 'qemu-system-x86_64', 'mmdebstrap', 'mke2fs') ||
  (process.arch !== 'x64' && 'needs x64');

/** Limit for anything that the guest does: emulation makes programs about twenty times slower. */
export const GUEST_TIMEOUT_MS = 600_000;

const NAME = 'guest';
const ADDRESS = '192.0.2.50';
const ADDRESS6 = '2001:db8::50';

const NETWORK = `[Match]
Driver=virtio_net
[Network]
Address=${ADDRESS}/24
Address=${ADDRESS6}/64
IPv6AcceptRA=no
`;

/** These units would double the time of a boot. AppArmor stays on, and Docker loads its own profile. */
const MASKED = 'apparmor e2scrub_reap getty-static getty@tty1 modprobe@drm serial-getty@ttyS0';

const KERNEL_OPTIONS = [
  `root=/dev/vda rw console=ttyS0 loglevel=4 systemd.hostname=${NAME}`,
  // These options save time: with random addresses, qemu would translate the code of each new process again.
  'mitigations=off init_on_alloc=0 norandmaps tsc=reliable cryptomgr.notests',
  ...MASKED.split(' ').map((unit) => `systemd.mask=${unit}.service`),
].join(' ');

/** A login takes seconds, so all scripts share one. */
const SSH = `ssh -o BatchMode=yes -o StrictHostKeyChecking=accept-new -o ConnectTimeout=60 -o ServerAliveInterval=10 \
  -o ServerAliveCountMax=12 -o ControlMaster=auto -o ControlPath=/run/guest.ssh -o ControlPersist=yes root@${NAME}`;

/** Passes a setting to the guest's systemd. systemd.system-credentials(7) has the names. */
const passCredential = (name: string, text: string) => [
  '-smbios',
  `type=11,value=io.systemd.credential.binary:${name}=${Buffer.from(text).toString('base64')}`,
];

export class Guest {
  readonly name = NAME;
  readonly address = ADDRESS;
  readonly address6 = ADDRESS6;
  readonly #laptop: Machine;
  readonly #qemu: Running;
  #bootId = '';

  private constructor(laptop: Machine, qemu: Running) {
    this.#laptop = laptop;
    this.#qemu = qemu;
  }

  /** @param laptop The laptop of `SshHosts`, whose key opens `root`. */
  static async boot(t: Teardown, laptop: Machine): Promise<Guest> {
    const { kernel, initrd, disk } = await ensureGuestImage();
    const userKey = await laptop.sh(`ip tuntap add ${NAME} mode tap
      ip link set ${NAME} master lan up
      echo '${ADDRESS} ${NAME}' >>/etc/hosts
      cat /run/.ssh/id_ed25519.pub`);
    const argv = [
      // Linux shares the processors between sessions, and each service of another test host is one.
      ...['setsid', 'setpriv', '--pdeathsig=KILL', 'nsenter', `--target=${laptop.pid}`, '--net'],
      // No -icount as in test/kernels: this guest's clock must agree with that of its peers.
      ...['qemu-system-x86_64', '-nodefaults', '-accel', 'tcg', '-cpu', 'Nehalem'],
      // With two CPUs, qemu 7.2 can run code that the guest has since replaced, which crashes the guest's kernel.
      ...['-smp', '1', '-m', '3072', '-display', 'none', '-serial', 'stdio'],
      ...['-kernel', kernel, '-initrd', initrd, '-append', KERNEL_OPTIONS],
      // Writes go to an unlinked file in TMPDIR, which outlives a reboot and ends with qemu.
      ...['-drive', `file=${disk.replaceAll(',', ',,')},format=raw,if=virtio,snapshot=on`],
      ...['-netdev', `tap,id=lan,ifname=${NAME},script=no,downscript=no`],
      ...['-device', 'virtio-net-pci,netdev=lan,romfile=', '-device', 'virtio-rng-pci'],
      ...passCredential('ssh.authorized_keys.root', userKey),
      ...passCredential('network.network.50-lan', NETWORK),
    ];
    const guest = new Guest(laptop, start(t, argv, { env: { TMPDIR: scratch(t) } }));
    await guest.#waitForBoot();
    await guest.sh(`printf '127.0.0.1 localhost\\n127.0.1.1 ${NAME}\\n' >/etc/hosts`);
    return guest;
  }

  /** Runs a script as root. Throws if it fails. */
  readonly sh = async (script: string): Promise<string> => {
    const argv = this.#laptop.argv(`exec ${SSH} 'exec bash -ec "$(cat)"'`);
    const output = await must(argv, { input: script, timeoutMs: GUEST_TIMEOUT_MS }).catch(
      (error: Error) => Promise.reject(new Error(`${script}\n${error.message}`)),
    );
    return output.trim();
  };

  /** Returns the serial console's output, which has the kernel's warnings even after a panic. */
  readConsole(): string {
    return this.#qemu.output();
  }

  /** Waits until the kernel has started again and systemd has started all units. */
  async reboot(): Promise<void> {
    // The shutdown may end the login before the command returns.
    await this.sh('systemctl reboot').catch(() => {});
    await this.#waitForBoot();
  }

  async #waitForBoot(): Promise<void> {
    try {
      this.#bootId = await until('the guest has booted', GUEST_TIMEOUT_MS, async () => {
        if (this.#qemu.child.exitCode !== null) throw new Error('qemu has exited');
        const id = await this.sh('cat /proc/sys/kernel/random/boot_id').catch(() => undefined);
        return id !== this.#bootId && id;
      });
      await this.sh('systemctl is-system-running --wait || { systemctl --failed >&2; exit 1; }');
    } catch (error) {
      throw new Error(`${(error as Error).message}\n${this.readConsole().slice(-4000)}`);
    }
  }
}
