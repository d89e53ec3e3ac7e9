import { createHash } from 'node:crypto';
import { setImmediate as nextTurn } from 'node:timers/promises';
import * as z from 'zod';
import { compareText } from '../../base/collections.ts';
import type { Logger } from '../../base/logger.ts';
import type { NodeId } from '../../model/swarm-model.ts';
import type { StateSnapshot } from '../store/index.ts';

/** Time after which hashing yields to the event loop. */
const SLICE_MS = 5;

const requestSchema = z.object({ index: z.int().min(0) });
const hashesSchema = z.record(z.string().max(64), z.string().max(64));

/** The key is the table. */
type Hashes = Readonly<Record<string, string>>;

export interface StateCheckResult {
  /** Position in the log. */
  readonly index: number;
  /** Managers that did not answer are in neither list. */
  readonly equal: readonly NodeId[];
  readonly different: readonly { readonly node: NodeId; readonly tables: readonly string[] }[];
}

export interface StateChecksConfig {
  readonly log: Logger;
  /** Calls `answer` of the other managers. */
  ask(request: object): Promise<readonly { readonly nodeId: NodeId; readonly result: unknown }[]>;
  waitApplied(index: number, signal: AbortSignal): Promise<void>;
}

/**
 * Compares this manager's state with that of the others. Managers take their snapshots at different positions of
 * the log, so the leader marks a common one with a `state_check` command.
 */
export class StateChecks {
  readonly #config: StateChecksConfig;
  #latest: { readonly index: number; readonly hashes: Promise<Hashes | undefined> } | undefined;
  #result: StateCheckResult | undefined;

  constructor(config: StateChecksConfig) {
    this.#config = config;
  }

  /** Returns the result of the last completed check. */
  get result(): StateCheckResult | undefined {
    return this.#result;
  }

  /** Cancels a check in progress. */
  async check(index: number, state: StateSnapshot): Promise<void> {
    const isCancelled = () => this.#latest?.index !== index;
    this.#latest = { index, hashes: hashesOf(state, isCancelled) };
    const own = await this.#latest.hashes;
    if (own === undefined || isCancelled()) return;
    const answers = await this.#config.ask({ index });
    if (isCancelled()) return;
    const compared = answers.flatMap(({ nodeId, result }) => {
      const other = hashesSchema.safeParse(result).data;
      if (other === undefined) return [];
      const tables = Object.keys({ ...own, ...other }).filter((name) => own[name] !== other[name]);
      return { node: nodeId, tables };
    });
    const different = compared.filter(({ tables }) => tables.length > 0);
    const equal = compared.filter(({ tables }) => tables.length === 0).map(({ node }) => node);
    this.#result = { index, equal, different };
    for (const one of different)
      this.#config.log.error({ ...one, index }, 'state differs between managers');
  }

  /** Returns `undefined` unless the request is for this manager's latest check. */
  async answer(request: unknown, signal: AbortSignal): Promise<Hashes | undefined> {
    const index = requestSchema.safeParse(request).data?.index;
    if (index === undefined) return undefined;
    await this.#config.waitApplied(index, signal);
    return this.#latest?.index === index ? this.#latest.hashes : undefined;
  }

  close(): void {
    this.#latest = undefined;
  }
}

/** Independent of the order of rows and fields, and of empty tables, which may differ between versions. */
async function hashesOf(
  { version, rows }: StateSnapshot,
  isCancelled: () => boolean,
): Promise<Hashes | undefined> {
  const hashes: Record<string, string> = { version: String(version) };
  let sliceEndMs = 0;
  for (const [table, entries] of Object.entries(rows)) {
    const hash = createHash('sha256');
    for (const entry of [...entries].sort(byKey)) {
      if (performance.now() >= sliceEndMs) {
        await nextTurn();
        if (isCancelled()) return undefined;
        sliceEndMs = performance.now() + SLICE_MS;
      }
      hash.update(JSON.stringify(entry, withSortedFields));
    }
    if (entries.length > 0) hashes[table] = hash.digest('hex');
  }
  return hashes;
}

function withSortedFields(_key: string, value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).sort(byKey));
}

function byKey([a]: readonly [string, unknown], [b]: readonly [string, unknown]): number {
  return compareText(a, b);
}
