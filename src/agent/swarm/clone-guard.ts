import { existsSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { attempt } from '../../base/attempt.ts';
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import { parseJson } from '../../base/json.ts';
import type { Logger } from '../../base/logger.ts';
import { quoteWord } from '../../base/shell-words.ts';
import {
  type ControlAddress,
  findOtherAgent,
  identityPath,
  type NodeIdentity,
} from '../../control/index.ts';
import { PreflightError } from '../../model/preflight-error.ts';
import { AGENT_ID_FILE } from '../host/facts.ts';
import {
  describeHost,
  findOrigin,
  type HostRecord,
  hostRecordSchema,
  isSameHost,
  type Origin,
} from './identity-origin.ts';

const BOOT_FILE = 'checked-boot';

/**
 * Keeps an agent from using an identity that runs on another host, as after a disk was cloned. A copy cannot be told
 * from a reboot, so the managers are asked once per boot; restarts of the agent do not wait for them.
 *
 * The agent that comes second gives way, even the original: the other may be its replacement, with newer data.
 */
export class CloneGuard {
  readonly #dataDir: string;
  readonly #path: string;
  readonly #describe: () => HostRecord;
  /** The host on which the identity last passed a check. It is deleted with the identity. */
  readonly #recordPath: string;
  /** Differs after a reboot, and in a copy of the folder. */
  readonly #boot: string;
  #isDue: boolean;

  constructor(dataDir: string, describe: () => HostRecord = () => describeHost(dataDir)) {
    this.#describe = describe;
    this.#recordPath = join(dirname(identityPath(dataDir)), 'host');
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

  /** Call before `trust` after a check, and when the node first connects with a new identity. */
  recordHost(log: Logger): void {
    const isRecorded = existsSync(this.#recordPath);
    if (isRecorded && !this.#isDue) return;
    const [saved, host] = [this.#readRecord(), this.#describe()];
    if (saved !== undefined && isSameHost(saved, host)) return;
    if (findOrigin(saved, host) === 'copy')
      log.warn({}, 'this host takes over the node from other hardware, which is not connected');
    const record = { ...host, ...(this.#isDue && { hasMoved: true }) };
    // Without the record, a later conflict has no verdict.
    attempt(() => writeFileSync(this.#recordPath, JSON.stringify(record), { mode: 0o600 }));
  }

  /** @throws PreflightError PREFLIGHT_CLONED */
  async check(managers: readonly ControlAddress[], identity: NodeIdentity): Promise<void> {
    if (!this.#isDue) return;
    const origin = findOrigin(this.#readRecord(), this.#describe());
    const address = await findOtherAgent(managers, identity, origin);
    if (address === undefined) return;
    const files = ['identity', 'agent.json', AGENT_ID_FILE].join(',');
    const reset = `to give it a new identity, run "rm -r ${quoteWord(this.#dataDir)}/{${files}}"`;
    const advice: Record<Origin, string> = {
      copy: `this host has a copy of its identity, which was made on other hardware: ${reset} here, start the agent and join the swarm`,
      original: `that host is a copy, because the identity was created on this hardware. Stop the agent there, and start this one again. On the copy, ${reset}, and join the swarm. If it is meant to replace this host, do that here instead`,
      unknown: `nothing shows which of the two hosts is the copy. Stop the agent on the one that is; there, ${reset}, and join the swarm. Then start the agent on the other`,
    };
    throw new PreflightError(
      { code: 'PREFLIGHT_CLONED' },
      `node ${identity.nodeId} is already running at ${address}, and ${advice[origin]}`,
    );
  }

  #readRecord(): HostRecord | undefined {
    return hostRecordSchema.safeParse(parseJson(readOrEmpty(this.#recordPath))).data;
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
