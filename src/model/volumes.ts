/** The answers of the routes that `shoal volume` uses. */
import type { DataCopy, VolumeRuntime } from './data-identity.js';
import type { Pin } from './pins.js';
import type { Labels } from './swarm-model.js';

/** An archive is unpacked into a volume with this prefix, and gets its name only when it is verified. */
export const INCOMING_PREFIX = 'shoal-incoming-';

/** Format 1 hashes every byte of a file. Format 2 leaves out blocks of zeros, so that holes cost no time. */
export type DigestFormat = 1 | 2;

export interface NodeVolume extends DataCopy {
  readonly name: string;
  readonly runtime: VolumeRuntime;
  readonly labels: Labels;
  /** A driver or a mount option decides where the files are, so the agent cannot copy them. */
  readonly isForeign: boolean;
  /** These tasks and containers have the volume mounted, or may mount it at any moment. */
  readonly users: readonly string[];
}

export interface NodeVolumes {
  readonly volumes: readonly NodeVolume[];
  readonly runtimes: readonly VolumeRuntime[];
  /** The node has a container engine that does not answer, so its volumes are unknown. */
  readonly isEngineAway?: boolean | undefined;
  /** The newest format that the node knows. Release 0.5 states none: it knows format 1, and keeps no marks. */
  readonly digestFormat?: number | undefined;
  /** The error says why the list is incomplete. */
  readonly error?: string | undefined;
}

export interface SwarmVolumes {
  readonly nodes: readonly (NodeVolumes & { readonly id: string; readonly hostname: string })[];
  readonly pins: readonly (Pin & { readonly service: string })[];
}

export interface TreeSummary {
  /** This SHA-256 covers names, types, owners, modes, extended attributes, contents and links. */
  readonly digest: string;
  /** Absent for format 1. */
  readonly format?: DigestFormat | undefined;
  /** The stamp changes with every write to the files on this node. */
  readonly stamp: string;
  readonly files: number;
  /** The files take this much space on the disk. */
  readonly bytes: number;
}

export interface ImportResult extends Pick<TreeSummary, 'digest' | 'files' | 'bytes'> {
  readonly isVerified: boolean;
  /** The volume of this name has the data that was replaced. */
  readonly kept?: string;
}

/** An archive begins with a global pax header (POSIX.1-2008, pax) whose comment has these facts. */
export interface ArchiveHead extends Pick<TreeSummary, 'digest' | 'format' | 'bytes'> {
  readonly runtime: VolumeRuntime;
}

/** The header and its records take one block each. */
export const ARCHIVE_HEAD_BYTES = 1_024;
const TYPE_FLAG_OFFSET = 156;

export const formatArchiveHead = ({ digest, format = 1, bytes, runtime }: ArchiveHead) =>
  `shoal-volume-${format}:${digest}:${bytes}:${runtime}`;

/** Returns `undefined` for an archive of another program. */
export function parseArchiveHead(start: Uint8Array): ArchiveHead | undefined {
  const text = String.fromCharCode(...start.subarray(0, ARCHIVE_HEAD_BYTES));
  const match = / comment=shoal-volume-([12]):([0-9a-f]{64}):(\d{1,16}):(engine|host)\n/.exec(text);
  if (match === null || text[TYPE_FLAG_OFFSET] !== 'g') return undefined;
  const [, format, digest = '', bytes, runtime] = match;
  const head = { digest, bytes: Number(bytes), runtime: runtime as VolumeRuntime };
  return format === '2' ? { ...head, format: 2 } : head;
}

/** An engine gives an anonymous volume a random name of this form. */
export const isAnonymous = (name: string) => /^[0-9a-f]{64}$/.test(name);

/** `shop_x_db` may be the volume `x_db` of the stack `shop`, or the volume `db` of `shop_x`. */
export const isAmbiguousVolume = (name: string) => name.indexOf('_') !== name.lastIndexOf('_');
