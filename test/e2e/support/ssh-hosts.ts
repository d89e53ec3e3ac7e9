import { findPortableNode } from '../../support/portable-node.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { CHEAP_SSH_ALGORITHMS } from '../../support/ssh-key.ts';
import { scratch, shoalArgv } from './lab.ts';
import { Machine } from './machine.ts';
import { type Finished, must, run, type Teardown } from './process.ts';
import { cannotBootSystemd, SystemdHost } from './systemd-host.ts';

export const cannotRunSshHosts =
  skipUnless('lab', 'ssh', 'sshd', 'sudo', 'setpriv', 'pivot_root') || cannotBootSystemd;

export const LAPTOP_ADDRESS = '192.0.2.100';
export const LAPTOP_ADDRESS6 = '2001:db8::100';

/** ssh takes the home folder from /etc/passwd, which is an overlay here. */
const LAPTOP = `
  # With this folder, which lies in the overlay, the laptop would count as a node.
  umount /var/lib/shoal; rm -r /var/lib/shoal
  ip link add lan up type bridge
  ip address add ${LAPTOP_ADDRESS}/24 dev lan
  ip address add ${LAPTOP_ADDRESS6}/64 dev lan nodad
  sed -i '/^root:/s|:/root:|:/run:|' /etc/passwd
  mkdir -m 700 /run/.ssh
  ssh-keygen -q -t ed25519 -N '' -f /run/.ssh/id_ed25519
  touch /run/.ssh/known_hosts`;

const SSHD_CONFIG = `HostKey /etc/ssh/ssh_host_ed25519_key
${CHEAP_SSH_ALGORITHMS}
PermitRootLogin prohibit-password
PasswordAuthentication no
KbdInteractiveAuthentication no
UsePAM no`;

const NEW_HOST_KEY = `rm -f /etc/ssh/ssh_host_*
  ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
  systemctl restart ssh`;

const START_ENGINE = `mkdir -p /etc/docker
  echo '{"storage-driver": "vfs"}' >/etc/docker/daemon.json
  systemctl enable --now docker`;

export interface SshHost {
  /** This is its host name, which the laptop resolves. */
  readonly name: string;
  readonly address: string;
  readonly address6: string;
  readonly system: SystemdHost;
  /** Runs a script as root, without ssh. Throws if it fails. */
  sh(script: string): Promise<string>;
  /** Gives sshd another key than the one that the laptop knows. */
  changeHostKey(): Promise<void>;
}

/**
 * A laptop and empty hosts on one link. Each host has systemd, sshd and its own disk, but neither Node nor a route to the
 * outside. The laptop's key opens `root` on each, and `admin`, who may use sudo without a password.
 */
export class SshHosts {
  /** Its `~/.ssh` is `/run/.ssh`, and it sees this machine's files outside `/etc`, `/usr`, `/var` and `/run`. */
  readonly laptop: Machine;
  readonly #t: Teardown;
  #count = 0;

  private constructor(t: Teardown, laptop: Machine) {
    this.#t = t;
    this.laptop = laptop;
  }

  /** @param node The Node that runs the laptop's `shoal`. */
  static async boot(t: Teardown, node = findPortableNode()): Promise<SshHosts> {
    const laptop = await Machine.boot(t, LAPTOP);
    const launcher = `#!/bin/sh\nexec ${[node, ...shoalArgv.slice(1)].map(quote).join(' ')} "$@"`;
    await laptop.sh(
      `rm -f /usr/local/bin/shoal; echo ${quote(launcher)} >/usr/local/bin/shoal; chmod +x /usr/local/bin/shoal`,
    );
    return new SshHosts(t, laptop);
  }

  /** Boots a host at the next address from 192.0.2.1, and enters its key into the laptop's `known_hosts`. */
  async add(name: string, { hasEngine = false, nameServer = '127.0.0.1' } = {}): Promise<SshHost> {
    const number = ++this.#count;
    const [address, address6] = [`192.0.2.${number}`, `2001:db8::${number}`];
    const system = await SystemdHost.boot(this.#t, '/', scratch(this.#t));
    const move = ['ip', 'link', 'set', 'wire', 'netns', `${this.laptop.pid}`];
    await must(['nsenter', `--target=${system.pid}`, '--net', ...move, 'name', `wire${number}`]);
    const userKey = await this.laptop.sh(`ip link set wire${number} master lan up
      echo '${address} ${name}' >>/etc/hosts
      cat /run/.ssh/id_ed25519.pub`);
    const hostKey = await system.sh(`
      hostname ${name}; printf '127.0.0.1 localhost\\n127.0.1.1 ${name}\\n' >/etc/hosts
      echo 'nameserver ${nameServer}' >/etc/resolv.conf
      ip address flush dev eth0 scope global
      ip address add ${address}/24 dev eth0; ip address add ${address6}/64 dev eth0 nodad
      rm -rf /usr/{,local/}bin/{node,nodejs,shoal} /opt/shoal /root/.ssh /root/.bashrc
      usermod -p '*' root; useradd -m -N -s /bin/bash -p '*' admin
      echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin
      for home in /root /home/admin; do mkdir $home/.ssh; echo '${userKey}' >$home/.ssh/authorized_keys; done
      echo '${SSHD_CONFIG}' >/etc/ssh/sshd_config
      ${NEW_HOST_KEY}
      ${hasEngine ? START_ENGINE : ''}
      cut -d' ' -f1,2 /etc/ssh/ssh_host_ed25519_key.pub`);
    await this.laptop.sh(
      `echo '${name},${address},${address6} ${hostKey}' >>/run/.ssh/known_hosts`,
    );
    const sh = (script: string) => system.sh(script);
    const changeHostKey = async () => void (await sh(NEW_HOST_KEY));
    return { name, address, address6, system, sh, changeHostKey };
  }

  /** Runs a shell script on the laptop, where `shoal` is this checkout's. A failure is a result, not an error. */
  run(script: string, timeoutMs = 300_000): Promise<Finished> {
    return run(this.laptop.argv(script), { timeoutMs });
  }
}

const quote = (text: string) => `'${text.replaceAll("'", "'\\''")}'`;
