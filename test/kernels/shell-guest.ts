// A guest that a test on the host drives through a shell on its serial port, so the test itself is not emulated.
import { type ChildProcessByStdio, spawn } from 'node:child_process';
import { cpSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { scratch } from '../e2e/support/lab.ts';
import type { Teardown } from '../e2e/support/process.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { buildQemuCommand, type Guest, KERNELS_CACHE } from './machine.ts';

const LIBFAKETIME = '/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1';
export const cannotBoot = skipUnless('lab', 'native', 'qemu-system-x86_64', 'busybox', LIBFAKETIME);

/** Limit for one step in a guest, in the host's time. */
export const STEP_TIMEOUT_MS = 900_000;
export const AGENT_SOCKET = '/run/shoal/docker.sock';

/**
 * Emulated programs are too slow for the agent's timeouts, so qemu's clock runs at a fifth of the real speed. Unlike
 * `-icount`, this keeps the clocks of two guests together, and lets their CPUs run in parallel.
 */
const SLOW_CLOCK = [`LD_PRELOAD=${LIBFAKETIME}`, 'FAKETIME=+0 x0.2'];
/** A busy host would otherwise make the kernel distrust its timers, and report lockups. */
const KERNEL_OPTIONS = 'tsc=reliable no_timer_check nowatchdog cryptomgr.notests';

/** Reads one script per line, and replies with its exit status and output. Scripts and output are in Base64. */
const SHELL = `exec </dev/ttyS1; stty -echo; echo 0
  while read -r script; do
    echo "$script" | base64 -d >/script
    /bin/sh -e /script >/reply 2>&1 </dev/null
    echo "$? $(base64 -w0 /reply)"
  done`;

interface BootOptions extends Guest {
  readonly name: string;
  /** qemu's options for CPUs and NICs. */
  readonly hardware: readonly string[];
  /** The path of the network namespace that has the guest's TAP devices. */
  readonly netns?: string;
}

export class ShellGuest {
  readonly name: string;
  readonly #log: string;
  readonly #qemu: ChildProcessByStdio<Writable, Readable, null>;
  readonly #replies: AsyncIterator<string>;

  private constructor(t: Teardown, { name, hardware, netns, ...guest }: BootOptions) {
    this.name = name;
    this.#log = join(KERNELS_CACHE, `${name}.log`);
    rmSync(this.#log, { force: true });
    const folder = scratch(t);
    // The guest caches what it reads, so it gets a copy that no concurrent build can change.
    const built = ['dist', 'build'].map((part) => {
      const share = { host: join(folder, part), guest: join(packageRoot(), part) };
      const filter = (path: string) => !/\.cache$|\/dist\/(src|test|bench)$/.test(path);
      cpSync(share.guest, share.host, { recursive: true, filter });
      return share;
    });
    const machine = {
      ...guest,
      board: { ...guest.board, shares: [...guest.board.shares, ...built] },
      kernelOptions: `${KERNEL_OPTIONS} ${guest.kernelOptions ?? ''}`,
      log: this.#log,
    };
    const PATH = `${dirname(guest.board.node)}:/usr/sbin:/usr/bin`;
    const args = [
      ...['--pdeathsig=KILL', ...(netns ? ['nsenter', `--net=${netns}`] : [])],
      ...['env', ...SLOW_CLOCK],
      ...buildQemuCommand(machine, ['/busybox', 'sh', '-c', SHELL], { PATH }, folder),
      ...hardware,
    ];
    this.#qemu = spawn('setpriv', args, { stdio: ['pipe', 'pipe', 'inherit'], detached: true });
    // `#readReply` reports that qemu has exited.
    this.#qemu.stdin.on('error', () => {});
    this.#replies = createInterface(this.#qemu.stdout)[Symbol.asyncIterator]();
    t.teardown(() => void this.#qemu.kill());
  }

  static async boot(t: Teardown, options: BootOptions): Promise<ShellGuest> {
    const guest = new ShellGuest(t, options);
    await guest.#readReply('boot');
    return guest;
  }

  /** Runs a script as root, and returns its output. Throws if it fails. */
  sh(script: string): Promise<string> {
    this.#qemu.stdin.write(`${Buffer.from(script).toString('base64')}\n`);
    return this.#readReply(script);
  }

  /** Calls the agent's API: a POST if there is a body. */
  async call<Reply>(path: string, body?: unknown): Promise<Reply> {
    const post = `--json @- <<'END'\n${JSON.stringify(body)}\nEND`;
    const curl = `curl -sS --fail-with-body --unix-socket ${AGENT_SOCKET} 'http://localhost${path}'`;
    return JSON.parse((await this.sh(body === undefined ? curl : `${curl} ${post}`)) || 'null');
  }

  /** Starts an agent that logs to the console. */
  async startAgent(flags: string): Promise<void> {
    const pid = await this.sh(`export SHOAL_ACME_DIRECTORY=none
      bin/shoal agent --socket ${AGENT_SOCKET} --hostname ${this.name} ${flags} >/dev/console 2>&1 &
      echo $!`);
    await this.sh(`until [ -S ${AGENT_SOCKET} ]; do kill -0 ${pid}; sleep 0.5; done`);
  }

  /** Polls rarely, because each probe starts emulated processes. */
  until<Value>(what: string, probe: () => Promise<Value>) {
    const explain = () => `see ${this.#log}`;
    return until(what, { timeoutMs: STEP_TIMEOUT_MS, pollMs: 5000, explain }, probe);
  }

  async #readReply(what: string): Promise<string> {
    const timer = setTimeout(() => this.#qemu.kill(), STEP_TIMEOUT_MS);
    const { done, value } = await this.#replies.next().finally(() => clearTimeout(timer));
    if (done) throw new Error(`${this.name} has stopped or timed out, see ${this.#log}: ${what}`);
    const [status, encoded = ''] = value.split(' ');
    const output = Buffer.from(encoded, 'base64').toString().trim();
    if (status !== '0') throw new Error(`${this.name}: ${what}: exit ${status}: ${output}`);
    return output;
  }
}
