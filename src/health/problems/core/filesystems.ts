/** Evaluates the filesystems that a node depends on. docs/reference/disks.md has the thresholds. */
import { sumOf } from '../../../base/collections.ts';
import { sizeText } from '../../../base/docker-units.ts';
import {
  type DiskResource,
  type DiskSpace,
  findScarceResource,
} from '../../../model/disk-space.ts';
import type { DetectedProblem, Severity } from '../../../model/problem-codes.ts';
import { defineProblems } from '../../../model/problem-texts.ts';
import { findDataShortage } from '../../diagnose/core/host-rules.ts';

/** `mount` is a writable volume or bind mount of a task. */
export type DiskUse = 'data' | 'engine' | 'run' | 'mount';

export interface Shortage {
  readonly severity: Severity;
  readonly resource: DiskResource;
}

export interface Consumer {
  readonly type: keyof typeof CONSUMERS;
  /** Such as `service web`, a volume's name, or a path. */
  readonly owner: string;
}

export interface Usage extends Consumer {
  /** Bytes or inodes, whichever is scarce. */
  readonly amount: number;
}

const CONSUMERS = {
  logs: {
    label: 'the log output of',
    remedy:
      "give that log a smaller max-size; a task without any limit gets the default one with 'shoal service update --force SERVICE'",
  },
  layer: {
    label: 'the writable layer of',
    remedy: 'delete the files that it writes outside its volumes, or replace its containers',
  },
  volume: { label: 'volume', remedy: 'delete data from that volume, or enlarge the disk' },
  images: {
    label: 'the image store',
    remedy:
      "list the images with 'docker image ls' on that node, and remove those that nobody needs; do not prune volumes",
  },
  directory: { label: 'the directory', remedy: 'clean up that directory, or enlarge the disk' },
};

const STAGES = [
  ['full', 'failure'],
  ['low', 'warning'],
  ['early', 'warning'],
  ['note', 'note'],
] as const;

/** @param isInLab A lab shares the disk of a workstation, so it gets no early notice. */
export function findShortage(
  disk: DiskSpace,
  use: DiskUse,
  isInLab: boolean,
): Shortage | undefined {
  const ofData = use === 'data' ? findDataShortage(disk) : undefined;
  if (ofData !== undefined) return { severity: 'failure', resource: ofData };
  for (const [threshold, severity] of isInLab ? STAGES.slice(0, 2) : STAGES) {
    const resource = findScarceResource(disk, threshold);
    if (resource === undefined) continue;
    if (use !== 'mount') return { severity, resource };
    // Caches and recorders keep their own disks nearly full on purpose.
    return { severity: severity === 'failure' ? 'warning' : 'note', resource };
  }
  return undefined;
}

const createProblem = defineProblems({
  'disk_full/watched': (f: Shortage & DiskSpace & { detail: string; advice: string }) => ({
    severity: f.severity,
    text:
      f.resource === 'bytes'
        ? `the file system of ${f.path} has ${Math.floor(f.freeBytes / 2 ** 20)} MiB free${f.detail}`
        : `the file system of ${f.path} has ${f.freeInodes} inodes left, and each new file needs one${f.detail}`,
    remedy: `${f.resource === 'bytes' ? 'free some space' : 'delete files to free inodes'}: ${f.advice}`,
  }),
});

/** @param usages Empty until the filesystem has been scanned. */
export function describeShortage(
  disk: DiskSpace,
  shortage: Shortage,
  usages: readonly Usage[],
): DetectedProblem {
  const isBytes = shortage.resource === 'bytes';
  const used = isBytes ? disk.totalBytes - disk.freeBytes : disk.totalInodes - disk.freeInodes;
  const format = (amount: number) => (isBytes ? sizeText(amount) : `${amount} inodes`);
  const [largest] = usages.toSorted((a, b) => b.amount - a.amount);
  const search = 'look for the largest directories with du on that node, or enlarge the disk';
  const create = (detail: string, advice: string) =>
    createProblem('disk_full/watched', { ...disk, ...shortage, detail, advice });
  if (largest === undefined) return create('', search);
  const { label, remedy } = CONSUMERS[largest.type];
  const named = `${label} ${largest.owner} (${format(largest.amount)})`;
  const rest = used - sumOf(usages, ({ amount }) => amount);
  if (rest <= largest.amount) return create(`; the largest consumer is ${named}`, remedy);
  // A small consumer gets no blame for files that were not measured.
  return create(
    `; the largest known consumer is ${named}, and other files take ${format(rest)}`,
    largest.amount >= used / 10 ? remedy : search,
  );
}
