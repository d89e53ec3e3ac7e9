import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { WRAP_CONTAINERD } from '../../src/lab/engine-command.ts';
import { shoalArgv } from '../e2e/support/lab.ts';
import { launch, type Running } from '../e2e/support/process.ts';
import { own } from '../support/cleanup/index.ts';
import { outputOf, run, tryRun } from '../support/run.ts';
import { until } from '../support/until.ts';
import type { Orchestrator } from './results.ts';

/** The address of the switch, which has no uplink. */
export const GATEWAY = '10.99.0.254';
export const START_TIMEOUT_MS = 180_000;
const ENGINE_SOCKET = '/run/docker.sock';
const AGENT_SOCKET = '/run/shoal/docker.sock';

const BOOT = `
  cd "$0"
  hostname "$1"
  # A new sysfs shows this namespace's links, but hides the cgroups.
  mkdir -p cgroup; mount --rbind /sys/fs/cgroup cgroup
  mount -t sysfs sysfs /sys; mount --move cgroup /sys/fs/cgroup
  mount -t tmpfs run /run; mkdir /run/lock
  for dir in /etc/docker /etc/shoal; do [ ! -d $dir ] || mount -t tmpfs config $dir; done
  echo nameserver ${GATEWAY} >resolv.conf; mount --bind resolv.conf /etc/resolv.conf
  cat /proc/sys/kernel/random/uuid >boot_id; mount --bind boot_id /proc/sys/kernel/random/boot_id
  mount --make-rshared /
  ip link set lo up
  echo booted
  sleep infinity & wait`;

/**
 * A machine that runs either orchestrator, made of network, mount, UTS and PID namespaces. Unlike a lab node, it can
 * lose power: only its directory survives.
 */
export class Host {
  readonly name: string;
  readonly address: string;
  readonly dir: string;
  readonly #mac: string;
  readonly #switch: string;
  readonly #orchestrator: Orchestrator;
  #power: { readonly unshare: Running; readonly initPid: number } | undefined;

  constructor(number: number, parentDir: string, switchNetns: string, orchestrator: Orchestrator) {
    this.name = `node${number}`;
    this.address = `10.99.0.${number}`;
    this.dir = join(parentDir, this.name);
    this.#mac = `02:00:00:00:00:0${number}`;
    this.#switch = switchNetns;
    this.#orchestrator = orchestrator;
    mkdirSync(this.dir);
  }

  get #pid(): number {
    if (this.#power === undefined) throw new Error(`${this.name} is powered off`);
    return this.#power.initPid;
  }

  get #swarmPath(): string {
    return this.#orchestrator === 'shoal' ? AGENT_SOCKET : ENGINE_SOCKET;
  }

  get engineSocket(): string {
    return `/proc/${this.#pid}/root${ENGINE_SOCKET}`;
  }

  get swarmSocket(): string {
    return `/proc/${this.#pid}/root${this.#swarmPath}`;
  }

  /** Returns the command line that runs a program on this host, without the caller's environment. */
  argv(...command: readonly string[]): string[] {
    const env = [
      `PATH=${process.env['PATH']}`,
      `HOME=${this.dir}`,
      `DOCKER_HOST=unix://${this.#swarmPath}`,
      `SHOAL_SOCKET=${AGENT_SOCKET}`,
      'DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1',
    ];
    const enter = ['nsenter', '-t', `${this.#pid}`, '-n', '-m', '-u', '-p'];
    return [...enter, 'env', '-i', ...env, ...command];
  }

  /** Runs the docker CLI against the orchestrator. */
  docker(...args: readonly string[]): Promise<string> {
    return outputOf(this.argv('docker', ...args));
  }

  async powerOn(): Promise<void> {
    const namespaces = ['unshare', '--net', '--uts', '--pid', '--mount-proc', '--kill-child'];
    const unshare = launch([...namespaces, 'bash', '-ec', BOOT, this.dir, this.name]);
    await until(`${this.name} has booted`, START_TIMEOUT_MS, () => {
      if (unshare.child.exitCode !== null) throw new Error(unshare.output());
      return unshare.output().includes('booted\n');
    });
    const { pid } = unshare.child;
    const initPid = Number(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8'));
    this.#power = { unshare, initPid };

    const link = `link add ${this.name} up master br0 type veth peer name eth0 address ${this.#mac} netns ${initPid}`;
    run('ip', '-n', this.#switch, ...link.split(' '));
    const configure = `ip address add ${this.address}/24 dev eth0; ip link set eth0 up; ip route add default via ${GATEWAY}`;
    await outputOf(this.argv('sh', '-ec', configure));

    const cgroup = `/${this.#switch}-${this.name}`;
    own('cgroup', cgroup);
    const wrapper = ['sh', '-ec', `${WRAP_CONTAINERD}\nexec "$@"`, 'sh'];
    const engine = ['dockerd', '--data-root', join(this.dir, 'engine'), '--cgroup-parent', cgroup];
    await this.#startDaemon('engine', this.engineSocket, [...wrapper, ...engine]);
    if (this.#orchestrator === 'docker') return;
    const agent = [...shoalArgv, 'agent', '--data-dir', join(this.dir, 'agent')];
    await this.#startDaemon('agent', this.swarmSocket, agent);
  }

  /** Removes the link first, so that peers get no TCP resets. Killing init then kills every process. */
  async powerOff(): Promise<void> {
    if (this.#power === undefined) return;
    const { unshare, initPid } = this.#power;
    this.#power = undefined;
    tryRun('ip', '-n', this.#switch, 'link', 'delete', this.name);
    process.kill(initPid, 'SIGKILL');
    await unshare.finished;
  }

  async #startDaemon(name: string, socket: string, command: readonly string[]): Promise<void> {
    const log = join(this.dir, `${name}.log`);
    await outputOf(this.argv('sh', '-c', 'setsid -f "$@" >>"$0" 2>&1 </dev/null', log, ...command));
    await until(
      `the ${name} of ${this.name} responds`,
      { timeoutMs: START_TIMEOUT_MS, explain: () => readFileSync(log, 'utf8').slice(-2_000) },
      () => existsSync(socket) && new AgentClient(socket).call('GET', '/_ping').catch(() => false),
    );
  }
}
