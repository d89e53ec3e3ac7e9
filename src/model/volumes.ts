/** The answers of the routes that `shoal volume` uses. */

import type { Parsed } from '../base/parsed.ts';
import type { VolumeRuntime } from './data-identity.ts';
import type { nodeVolumesSchema } from './data-schemas.ts';
import type { Pin } from './pins.ts';
import type { Labels } from './swarm-model.ts';

/** An archive is unpacked into a volume with this prefix, and gets its name only when it is verified. */
export const INCOMING_PREFIX = 'shoal-incoming-';

/** Format 1 hashes every byte of a file. Format 2 leaves out blocks of zeros, so that holes cost no time. */
export type DigestFormat = 1 | 2;

export type NodeVolumes = Parsed<typeof nodeVolumesSchema>;
export type NodeVolume = NodeVolumes['volumes'][number];

export interface SwarmVolumes {
  readonly nodes: readonly (NodeVolumes & {
    readonly id: string;
    readonly hostname: string;
    readonly isUntrusted?: boolean;
  })[];
  readonly pins: readonly (Pin & {
    readonly service: string;
    /** The replica is a member of a cluster whose majority is serving. */
    readonly hasPeers?: true;
  })[];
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

/** Marks the volume for an image's `VOLUME`, and names its replica. */
export const IMAGE_VOLUME_LABEL = 'com.docker.shoal.image-volume';

/** Returns what a volume's mount options mount. It leaves out the other options, which may include a password. */
export function describeDevice({
  type = '',
  device = '',
  o = '',
}: Labels = {}): string | undefined {
  const [, address = ''] = /(?:^|,)addr=([^,]*)/.exec(o) ?? [];
  return device === '' ? undefined : [type, address, device].filter(Boolean).join(' ');
}

/** An engine gives an anonymous volume a random name of this form. */
export const isAnonymous = (name: string) => /^[0-9a-f]{64}$/.test(name);

/** `shop_x_db` may be the volume `x_db` of the stack `shop`, or the volume `db` of `shop_x`. */
export const isAmbiguousVolume = (name: string) => name.indexOf('_') !== name.lastIndexOf('_');
