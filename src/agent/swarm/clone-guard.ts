import { rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readOrEmpty } from '../../base/io/read-or-empty.js';
import { type ControlAddress, findOtherAgent, type NodeIdentity } from '../../control/index.js';
import { PreflightError } from '../../model/preflight-error.js';
import { AGENT_ID_FILE } from '../host/facts.js';

const BOOT_FILE = 'checked-boot';

/**
 * Keeps an agent from using an identity that runs on another host, as after a disk was cloned. A copy cannot be told
 * from a reboot, so the managers are asked once per boot; restarts of the agent do not wait for them.
 */
export class CloneGuard {
  readonly #dataDir: string;
  readonly #path: string;
  /** Differs after a reboot, and in a copy of the folder. */
  readonly #boot: string;
  #isDue: boolean;

  constructor(dataDir: string) {
    this.#dataDir = dataDir;
    this.#path = join(dataDir, BOOT_FILE);
    const { dev, ino } = statSync(dataDir);
    this.#boot = `${dev}:${ino} ${readOrEmpty('/proc/sys/kernel/random/boot_id')}`;
    this.#isDue = readOrEmpty(this.#path) !== this.#boot;
  }

  get isDue(): boolean {
    return this.#isDue;
  }

  /** Call when another agent has taken over the session. */
  suspect(): void {
    this.#setDue(true);
  }

  /** Call when the identity is new, or has passed a check with a manager in reach. */
  trust(): void {
    this.#setDue(false);
  }

  /** @throws PreflightError PREFLIGHT_CLONED */
  async check(managers: readonly ControlAddress[], identity: NodeIdentity): Promise<void> {
    if (!this.#isDue) return;
    const address = await findOtherAgent(managers, identity);
    if (address !== undefined) {
      const files = ['identity', 'agent.json', AGENT_ID_FILE].join(',');
      throw new PreflightError(
        { code: 'PREFLIGHT_CLONED' },
        `node ${identity.nodeId} is already running at ${address}, and this host has a copy of its identity: to give it a new identity, run "rm -r ${this.#dataDir}/{${files}}" here, start the agent and join the swarm`,
      );
    }
  }

  #setDue(isDue: boolean): void {
    this.#isDue = isDue;
    try {
      if (isDue) rmSync(this.#path, { force: true });
      else writeFileSync(this.#path, this.#boot);
    } catch {
      // On a full disk the next agent asks again.
    }
  }
}
