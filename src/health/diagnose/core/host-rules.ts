import {
  type DiskResource,
  type DiskSpace,
  findScarceResource,
} from '../../../model/disk-space.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';

const MIB = 2 ** 20;
/** Room for a segment of the raft log. */
const FULL_BYTES = 64 * MIB;
/** A task's folder takes about ten inodes, and an image thousands. */
const FULL_INODES = 100;
/** Every change to the swarm waits for a flush. A hard disk needs about 10 ms. */
export const SLOW_FLUSH_MS = 100;

export interface DiskFacts extends DiskSpace {
  /** Median time of a small write and its flush, or the errno name if it failed. */
  readonly flush: number | string;
}

/** The data directory needs a fixed minimum, however small its filesystem is. */
export function findDataShortage(disk: DiskSpace): DiskResource | undefined {
  if (disk.freeBytes < FULL_BYTES) return 'bytes';
  return disk.totalInodes > 0 && disk.freeInodes < FULL_INODES ? 'inodes' : undefined;
}

export function diskProblems(disk: DiskFacts): DetectedProblem[] {
  const { path, flush } = disk;
  const exhausted = findDataShortage(disk);
  if (exhausted === 'bytes') return [createProblem('disk_full/space', disk)];
  if (exhausted === 'inodes') return [createProblem('disk_full/inodes', disk)];
  if (flush === 'ENOSPC' || flush === 'EDQUOT') return [createProblem('disk_full/quota', disk)];
  if (typeof flush === 'string') return [createProblem('disk_unwritable', { path, errno: flush })];
  const scarce = findScarceResource(disk, 'low');
  return [
    scarce === 'bytes' ? createProblem('disk_full/low', disk) : [],
    scarce === 'inodes' ? createProblem('disk_full/few_inodes', disk) : [],
    flush > SLOW_FLUSH_MS ? createProblem('disk_slow', { path, flushMs: flush }) : [],
  ].flat();
}

const DAY_MS = 86_400_000;
/** Nodes renew with at least 20 % of the lifetime left. */
const OVERDUE_SHARE = 0.15;

export interface CertificateFacts {
  readonly use: 'node' | 'root' | 'api';
  readonly notBeforeMs: number;
  readonly expiresAtMs: number;
}

export function certificateProblems(
  { use, notBeforeMs, expiresAtMs }: CertificateFacts,
  nowMs: number,
): DetectedProblem[] {
  const leftMs = expiresAtMs - nowMs;
  if (nowMs < notBeforeMs)
    return [createProblem('clock_skew/certificate', { use, span: span(notBeforeMs - nowMs) })];
  if (leftMs <= 0)
    return [createProblem('certificate_expiry/expired', { use, span: span(-leftMs) })];
  if (leftMs > Math.min(90 * DAY_MS, OVERDUE_SHARE * (expiresAtMs - notBeforeMs))) return [];
  return [createProblem('certificate_expiry/soon', { use, span: span(leftMs) })];
}

const span = (ms: number) =>
  ms < 2 * DAY_MS ? `${Math.ceil(ms / 3_600_000)} h` : `${Math.round(ms / DAY_MS)} days`;

/** The release series on which the suite of engines runs. A test compares docs/install.md with this table. */
export const TESTED_ENGINES: Readonly<Record<string, readonly string[]>> = {
  docker: ['20.10', '26.1', '28'],
  podman: ['4.3', '5'],
};

/** Takes the description of any runtime. Distributions add to a version: `20.10.24+dfsg1`. */
export function engineVersionProblems({ name, version }: { name: string; version: string }) {
  const tested = TESTED_ENGINES[name];
  if (tested === undefined || tested.some((series) => version.startsWith(`${series}.`))) return [];
  return [createProblem('engine_untested', { name, version, tested })];
}

/** The problem is a note, because a build without a compiler is supported. @param missing Names of native parts. */
export const nativeProblems = (missing: readonly string[]) =>
  missing.length === 0 ? [] : [createProblem('native_missing', { missing })];

/** @param vendor The machine's vendor, from DMI. @param mac The address of the underlay interface. */
export function isVmware(vendor: string, mac: string): boolean {
  return vendor.startsWith('VMware') || /^00:(50:56|0c:29|05:69|1c:14):/.test(mac);
}
