import { setTimeout as delay } from 'node:timers/promises';
import { attempt } from '../base/attempt.ts';
import { coalesce } from '../base/io/coalesce.ts';
import { listClients } from '../dataplane/io/index.ts';
import type { AcceptedConnection, IdentityPolicy } from '../dataplane/overlay/index.ts';
import type { AppliedChange, Rows } from './rows.ts';

/** The answers to this many probes in each pause stay below the rate of refusals. */
const PROBES_MAX = 200;
const PAUSE_MS = 100;

/**
 * Finds the connections of endpoints that have lost a permission. The data paths end a busy one at its next segment, but
 * keep no record of an idle one, so this class reads the sockets of the endpoint's namespace.
 */
export class Revocations {
  readonly #rows: Rows;
  readonly #probe: (id: string, connections: readonly AcceptedConnection[]) => void;
  readonly #pending = new Set<string>();
  readonly #requestRun = coalesce(() => this.#run());

  constructor(rows: Rows, probe: (id: string, connections: readonly AcceptedConnection[]) => void) {
    this.#rows = rows;
    this.#probe = probe;
  }

  /** Call it after the data paths have the changes. */
  apply(changes: readonly AppliedChange[]): void {
    const narrowed = new Set<string>();
    for (const { table, key, row, before } of changes)
      if (table === 'policies' && mayDenyMore(before, row)) narrowed.add(key);
    if (narrowed.size === 0) return;
    for (const [id, { vni, mac }] of this.#rows.of('overlayPorts')) {
      const identity = this.#rows.of('identities').get(`${vni} ${mac}`)?.identity;
      if (narrowed.has(`${vni} ${identity}`) && this.#rows.of('links').has(id))
        this.#pending.add(id);
    }
    void this.#requestRun();
  }

  async #run(): Promise<void> {
    for (const id of this.#pending) {
      // Reading a table of sockets takes milliseconds, so other work gets a turn before each.
      await delay(1);
      this.#pending.delete(id);
      const connections = this.#list(id);
      while (connections.length > 0) {
        this.#probe(id, connections.splice(0, PROBES_MAX));
        if (connections.length > 0) await delay(PAUSE_MS);
      }
    }
  }

  #list(id: string): AcceptedConnection[] {
    const link = this.#rows.of('links').get(id);
    // The namespace may have ended, and its connections with it.
    return (link && attempt(() => listClients(link.netns))) ?? [];
  }
}

function mayDenyMore(before: IdentityPolicy | undefined, now: IdentityPolicy | undefined): boolean {
  if (now?.mode !== 'enforce') return false;
  if (before?.mode !== 'enforce') return true;
  const kept = new Set(now.rules.map((rule) => JSON.stringify(rule)));
  return before.rules.some((rule) => !kept.has(JSON.stringify(rule)));
}
