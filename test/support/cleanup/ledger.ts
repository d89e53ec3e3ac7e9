/**
 * A ledger is a private directory that records what one test process owns. Its path is in the environment of every
 * process that the owner starts, which identifies them even after they have detached. A child's ledger is a subdirectory
 * of its parent's, so the parent also owns what a killed child leaves.
 */
import { appendFileSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { attempt } from '../../../src/base/attempt.ts';
import { listPids } from '../../../src/base/io/processes.ts';
import { readOrEmpty } from '../../../src/base/io/read-or-empty.ts';

export const LEDGER_VARIABLE = 'SHOAL_TEST_LEDGER';

export interface Resource {
  readonly kind: 'directory' | 'netns' | 'engine' | 'cgroup';
  /** An engine's path is its directory. A cgroup's path starts at the root of each hierarchy. */
  readonly path: string;
}

export function appendResource(ledger: string, resource: Resource): void {
  appendFileSync(join(ledger, 'resources'), `${JSON.stringify(resource)}\n`);
}

export function listSubdirectories(dir: string): readonly string[] {
  const entries = attempt(() => readdirSync(dir, { withFileTypes: true })) ?? [];
  return entries.filter((entry) => entry.isDirectory()).map(({ name }) => join(dir, name));
}

/** Includes resources that have been removed since, and those of child ledgers. */
export function listResources(ledger: string): readonly Resource[] {
  const lines = readOrEmpty(join(ledger, 'resources')).split('\n').slice(0, -1);
  const own = lines.map((line) => JSON.parse(line) as Resource);
  return [...own, ...listSubdirectories(ledger).flatMap(listResources)];
}

export function listOwnedPids(ledger: string): readonly number[] {
  const marks = ['\0', '/'].map((end) => `${LEDGER_VARIABLE}=${ledger}${end}`);
  return (attempt(listPids) ?? []).filter((pid) => {
    const environment = attempt(() => readFileSync(`/proc/${pid}/environ`));
    return marks.some((mark) => environment?.includes(mark));
  });
}
