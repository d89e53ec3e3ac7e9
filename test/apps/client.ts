import { randomBytes } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { execute } from '../support/run.ts';
import type { Probes } from './results.ts';
import type { Stack } from './stack.ts';

const SCRIPT_TIMEOUT_SECONDS = 40;
const PROBE_INTERVAL_MS = 2_000;

interface Entry {
  readonly KEY: string;
  readonly VALUE: string;
}

/** Runs an application's client scripts, and remembers the writes that it has acknowledged. */
export class Client {
  /** The release that `verify` expects. */
  release: 1 | 2 = 1;
  readonly failedProbes: string[] = [];
  readonly #stack: Stack;
  readonly #written: Entry[] = [];
  #enter: readonly string[] | undefined;
  /** Scripts run one at a time, because a queue hides a message while another reader holds it. */
  #previous: Promise<unknown> = Promise.resolve();

  constructor(stack: Stack) {
    this.#stack = stack;
  }

  /** Call it when the client's container has been replaced. */
  reconnect(): void {
    this.#enter = undefined;
  }

  /** A failed write may still take effect, so each attempt uses a new key. */
  async write(): Promise<void> {
    const random = () => randomBytes(6).toString('hex');
    const entry = { KEY: `k${random()}`, VALUE: `v${random()}` };
    await this.#run('write', entry);
    this.#written.push(entry);
  }

  async readAll(): Promise<void> {
    for (const entry of this.#written) await this.#read(entry);
  }

  async verify(): Promise<void> {
    await this.#run('verify', { ...this.#written.at(-1), RELEASE: this.release });
  }

  /** Reads the oldest entry periodically until `signal` aborts. */
  async probe(signal: AbortSignal): Promise<Probes> {
    const probes = { sent: 0, failed: 0, longestOutage: 0 };
    const [entry] = this.#written;
    let outage = 0;
    while (entry !== undefined && !signal.aborted) {
      const startMs = performance.now();
      probes.sent += 1;
      try {
        await this.#read(entry);
        outage = 0;
      } catch (error) {
        this.failedProbes.push(`${new Date().toISOString()} ${error}`);
        probes.failed += 1;
        probes.longestOutage = Math.max(probes.longestOutage, ++outage);
      }
      // Back off on a busy machine, where the clients would starve the servers.
      const pauseMs = Math.max(PROBE_INTERVAL_MS, 2 * (performance.now() - startMs));
      await delay(pauseMs, undefined, { signal }).catch(() => undefined);
    }
    return probes;
  }

  async #read({ KEY, VALUE }: Entry): Promise<void> {
    const found = await this.#run('read', { KEY });
    if (found !== VALUE) throw new Error(`${KEY} is '${found}', but '${VALUE}' was written`);
  }

  async #run(script: 'write' | 'read' | 'verify', variables: object): Promise<string> {
    const { client } = this.#stack.app;
    this.#enter ??= await this.#stack.enterClient();
    const argv = [
      // With the kernel's autogroups, all clients would otherwise share one session's CPU time.
      'setsid',
      '--wait',
      ...this.#enter,
      ...Object.entries({ PATH: '/usr/bin', ...variables }).map((pair) => pair.join('=')),
      ...`timeout ${SCRIPT_TIMEOUT_SECONDS} bash --norc -o pipefail -euxc`.split(' '),
      `${client.functions}\n${client[script]}`,
    ];
    const finished = this.#previous.then(() => execute(argv));
    this.#previous = finished;
    const { code, stdout, stderr } = await finished;
    if (code !== 0) throw new Error(`${script} exited with ${code}: ${stderr.slice(-600)}`);
    return stdout.trim();
  }
}
