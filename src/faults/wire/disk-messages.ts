/** The messages of a lab's disk server. A connection carries one request and its response, as JSON. */
import type { Fault } from './messages.ts';

/** The type of its mounts in a mount table. */
export const DISK_FILESYSTEM = 'fuse.shoal-disk';

/** The server's argument. */
export interface DiskServerPlan {
  readonly socket: string;
  readonly mounts: readonly {
    readonly source: string;
    readonly target: string;
    /** A process in whose mount namespace to mount. */
    readonly pid: number;
  }[];
}

/** Identifies a volume in the whole lab. @param device Of the mount, as `MAJOR:MINOR`. */
export const volumeKeyOf = (device: string, name: string) => `${device}/${name}`;

/** The response has the number of affected operations, by the id of each recent fault. */
export type DiskRequest =
  | { readonly op: 'start'; readonly faults: readonly { fault: Fault; volumes: string[] }[] }
  | { readonly op: 'end' };
