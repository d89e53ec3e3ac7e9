import type { Finding } from '../wire/doctor.js';

const findingOf =
  (severity: Finding['severity']) =>
  (cause: string, text: string, remedy: string): Finding => ({ cause, severity, text, remedy });
export const failure = findingOf('failure');
export const warning = findingOf('warning');
export const note = findingOf('note');

/** Splits a message in this project's form, `what happened: what to do`. */
export function textAndRemedy(message: string): [string, string] {
  const at = message.lastIndexOf(': ');
  return at < 0 ? [message, ''] : [message.slice(0, at), message.slice(at + 2)];
}

const MIB = 2 ** 20;
/** Room for a segment of the raft log. */
const FULL_BYTES = 64 * MIB;
const LOW_BYTES = 1024 * MIB;
const LOW_SHARE = 0.1;
/** Every change to the swarm waits for a flush. A hard disk needs about 10 ms. */
export const SLOW_FLUSH_MS = 100;

export interface DiskFacts {
  readonly path: string;
  readonly freeBytes: number;
  readonly totalBytes: number;
  /** Median time of a small write and its flush, or the errno name if it failed. */
  readonly flush: number | string;
}

export function diskFindings({ path, freeBytes, totalBytes, flush }: DiskFacts): Finding[] {
  const space = `the file system of ${path} has ${Math.floor(freeBytes / MIB)} MiB free`;
  const free = 'free some space, or move the data folder (--data-dir)';
  if (freeBytes < FULL_BYTES) return [failure('disk_full', space, free)];
  if (flush === 'ENOSPC' || flush === 'EDQUOT')
    return [failure('disk_full', `${space}, but its inodes or the quota are used up`, free)];
  if (typeof flush === 'string')
    return [
      failure(
        'disk_unwritable',
        `${path} cannot be written (${flush})`,
        "check its permissions, its mount options and the kernel's log",
      ),
    ];
  const findings: Finding[] = [];
  if (freeBytes < Math.min(LOW_BYTES, LOW_SHARE * totalBytes))
    findings.push(warning('disk_full', space, free));
  if (flush > SLOW_FLUSH_MS)
    findings.push(
      warning(
        'disk_slow',
        `a flush in ${path} takes ${Math.round(flush)} ms`,
        'move the data folder to a faster or less busy disk, above all on managers',
      ),
    );
  return findings;
}

const DAY_MS = 86_400_000;
/** Nodes renew with at least 20 % of the lifetime left. */
const OVERDUE_SHARE = 0.15;
const CERTIFICATES = {
  node: [
    "the node's certificate",
    'check the clock, and let the agent reach a manager, which renews it',
  ],
  root: ["the swarm's root certificate", "run 'docker swarm ca --rotate'"],
  api: ['the certificate of --tls-cert', "replace the file, then run 'shoal reload'"],
} as const;

export interface CertificateFacts {
  readonly use: keyof typeof CERTIFICATES;
  readonly notBeforeMs: number;
  readonly expiresAtMs: number;
}

export function certificateFindings(
  { use, notBeforeMs, expiresAtMs }: CertificateFacts,
  nowMs: number,
): Finding[] {
  const [what, remedy] = CERTIFICATES[use];
  const leftMs = expiresAtMs - nowMs;
  if (nowMs < notBeforeMs)
    return [
      failure(
        'clock_skew',
        `${what} becomes valid only in ${span(notBeforeMs - nowMs)}`,
        'synchronize the clock with NTP',
      ),
    ];
  if (leftMs <= 0)
    return [failure('certificate_expiry', `${what} expired ${span(-leftMs)} ago`, remedy)];
  if (leftMs > Math.min(90 * DAY_MS, OVERDUE_SHARE * (expiresAtMs - notBeforeMs))) return [];
  return [warning('certificate_expiry', `${what} expires in ${span(leftMs)}`, remedy)];
}

const span = (ms: number) =>
  ms < 2 * DAY_MS ? `${Math.ceil(ms / 3_600_000)} h` : `${Math.round(ms / DAY_MS)} days`;

/** Docker 20.10, the oldest that tasks are tested with. Capabilities and ulimits of services date from it. */
const ENGINE_API_MINOR_MIN = 41;

export const PODMAN_SOCKET_ON = 'systemctl enable --now podman.socket';

export interface EngineFacts {
  readonly socketPath: string | undefined;
  readonly isAway: boolean;
  readonly apiVersion: string;
}

export function engineFindings({ socketPath, isAway, apiVersion }: EngineFacts): Finding[] {
  if (socketPath === undefined)
    return [
      note(
        'engine_missing',
        "no container engine was found: only tasks of the image 'host' run here",
        `install Docker or podman, which also needs '${PODMAN_SOCKET_ON}', or set --engine-socket to its socket or to none`,
      ),
    ];
  if (isAway)
    return [
      failure(
        'engine_missing',
        `the container engine at ${socketPath} does not answer`,
        'start it, or correct --engine-socket',
      ),
    ];
  const minor = /^1\.(\d+)/.exec(apiVersion)?.[1];
  if (minor === undefined || Number(minor) >= ENGINE_API_MINOR_MIN) return [];
  return [
    warning(
      'engine_old',
      `the container engine has API ${apiVersion}, and ignores newer options of tasks`,
      `upgrade it to API 1.${ENGINE_API_MINOR_MIN} (Docker 20.10) or later`,
    ),
  ];
}

/** The release series on which the suite of engines runs. A test compares docs/install.md with this table. */
export const TESTED_ENGINES: Readonly<Record<string, readonly string[]>> = {
  docker: ['20.10', '26.1', '28'],
  podman: ['4.3', '5'],
};

/** Takes the description of any runtime. Distributions add to a version: `20.10.24+dfsg1`. */
export function engineVersionFindings({
  name,
  version,
}: {
  name: string;
  version: string;
}): Finding[] {
  const tested = TESTED_ENGINES[name];
  if (tested === undefined || tested.some((series) => version.startsWith(`${series}.`))) return [];
  return [
    note(
      'engine_untested',
      `has ${name} ${version.slice(0, 40)}, with which this release of Shoal was not tested`,
      `if containers misbehave, try a tested version: ${tested.join(', ')}`,
    ),
  ];
}

/** The finding is a note, because a build without a compiler is supported. @param missing Names of native parts. */
export function nativeFindings(missing: readonly string[]): Finding[] {
  if (missing.length === 0) return [];
  return [
    note(
      'native_missing',
      `the agent was built without ${missing.join(', ')}, and its portable substitutes are slower and need more memory`,
      "install g++ where Shoal was built, run 'npm run build' there, and install the result",
    ),
  ];
}

/** @param vendor The machine's vendor, from DMI. @param mac The address of the underlay interface. */
export function isVmware(vendor: string, mac: string): boolean {
  return vendor.startsWith('VMware') || /^00:(50:56|0c:29|05:69|1c:14):/.test(mac);
}
