/** Finds out which of a task's bind mounts hold lasting data. */
import { stat, statfs } from 'node:fs/promises';
import { errorCode } from '../../../base/error.ts';
import { waitAtMost } from '../../../base/io/wait-at-most.ts';
import type { DataUse, TaskData } from '../../../model/data-identity.ts';
import { WAIT_CHARS_MAX } from '../../../model/data-schemas.ts';
import { CLAIMS_MAX } from '../../../model/data-values.ts';
import { findShare, type Share } from '../../../model/shared-storage.ts';

/** A path on a network filesystem blocks while its server is away. */
const LOOKUP_MS_MAX = 2_000;

/** The filesystems in memory and those of the kernel, by their numbers in linux/magic.h. */
const VOLATILE_FILE_SYSTEMS: ReadonlySet<number> = new Set(
  Object.values({
    ...{ tmpfs: 0x01021994, ramfs: 0x858458f6, hugetlbfs: 0x958458f6, mqueue: 0x19800202 },
    ...{ proc: 0x9fa0, sysfs: 0x62656572, devpts: 0x1cd1, cgroup: 0x27e0eb, cgroup2: 0x63677270 },
    ...{ debugfs: 0x64626720, tracefs: 0x74726163, securityfs: 0x73636673, bpf: 0xcafe4a11 },
  }),
);

async function isTransient(path: string): Promise<boolean> {
  try {
    return (
      !(await stat(path)).isDirectory() || VOLATILE_FILE_SYSTEMS.has((await statfs(path)).type)
    );
  } catch (error) {
    // The task will be rejected for a missing source. A template has no path yet.
    return errorCode(error) === 'ENOENT' && !path.includes('{{');
  }
}

/** A mount that cannot be examined, or does not fit in the report, counts as lasting and local. */
export async function examineBinds(
  binds: NonNullable<DataUse['binds']>,
  shares: readonly Share[] | undefined,
): Promise<NonNullable<TaskData['binds']>> {
  const found = { transient: [] as string[], shared: [] as string[] };
  for (const { source, target } of binds.slice(0, CLAIMS_MAX)) {
    if (target.length > WAIT_CHARS_MAX) continue;
    if (await waitAtMost(LOOKUP_MS_MAX, isTransient(source))) found.transient.push(target);
    else if (findShare(shares, source)) found.shared.push(target);
  }
  return found;
}
