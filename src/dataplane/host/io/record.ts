import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as z from 'zod';
import { errorCode, errorMessage } from '../../../base/error.ts';
import { bootId } from '../../../base/io/process-stat.ts';
import type { Logger } from '../../../base/logger.ts';
import { netnsIdentity } from '../../io/index.ts';
import type { HostItem } from '../core/items.ts';

const FILE = 'host-state.json';

/** Kinds that a later release adds are skipped by the code that removes items. */
const schema = z.object({
  version: z.literal(1),
  boot: z.string(),
  owners: z.record(z.string(), z.array(z.looseObject({ kind: z.string() }))),
});

/**
 * Keeps the file of the items that outlive Shoal's links, which is written before they are applied. It tells the next
 * process which settings are Shoal's and not the operator's, and `shoal uninstall` what to take back.
 */
export class HostRecord {
  /** The key is the owner. */
  readonly items = new Map<string, readonly HostItem[]>();
  readonly #path: string;
  readonly #log: Logger;
  /** Names the namespace in this run of the kernel. */
  readonly #boot = `${bootId()} ${netnsIdentity('/proc/self/ns/net')}`;

  constructor(dataDir: string, log: Logger) {
    this.#path = join(dataDir, FILE);
    this.#log = log;
    try {
      const { boot, owners } = schema.parse(JSON.parse(readFileSync(this.#path, 'utf8')));
      // A boot resets the settings. Tables and chains may come back with a saved ruleset.
      for (const [owner, items] of Object.entries(owners as unknown as Record<string, HostItem[]>))
        this.items.set(owner, boot === this.#boot ? items : items.filter(isInRuleset));
    } catch (error) {
      if (errorCode(error) !== 'ENOENT')
        log.warn({ path: this.#path }, 'record of host state is damaged');
    }
  }

  /** A full disk must not cut tasks off, so a failure is only logged. The items end with the boot, so there is no fsync. */
  set(owner: string, items: readonly HostItem[]): void {
    if (JSON.stringify(this.items.get(owner) ?? []) === JSON.stringify(items)) return;
    if (items.length === 0) this.items.delete(owner);
    else this.items.set(owner, items);
    const record = { version: 1, boot: this.#boot, owners: Object.fromEntries(this.items) };
    try {
      writeFileSync(`${this.#path}.partial`, JSON.stringify(record), { mode: 0o600 });
      renameSync(`${this.#path}.partial`, this.#path);
      if (this.items.size === 0) rmSync(this.#path);
    } catch (error) {
      this.#log.warn({ error: errorMessage(error) }, 'record of host state not saved');
    }
  }
}

const isInRuleset = ({ kind }: HostItem) => ['table', 'chain', 'firewalld'].includes(kind);
