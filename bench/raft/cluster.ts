import type { Rate } from '../support/statistics.ts';

export interface Load extends Rate {
  readonly failed: number;
}

/** Longest time without an acknowledged write, and their number, since the last report. */
export interface Gap {
  readonly longestMs: number;
  readonly acked: number;
}

/** Clients that keep writing during elections: an attempt times out after 150 ms, the next one goes to another member. */
export interface GapWatch {
  report(): Promise<Gap>;
  stop(): Promise<void>;
}

export interface Install {
  readonly seconds: number;
  readonly megabytesPerSecond: number;
}

/** Three members, each in its own process, and clients in another one. */
export interface Cluster {
  readonly name: 'etcd' | 'shoal' | 'other-shoal';
  write(clients: number, seconds: number): Promise<Load>;
  /** CPU time of the members since their start. */
  cpuMs(): number;
  rssBytes(): number[];
  watchGaps(): Promise<GapWatch>;
  /** Kills the leader with SIGKILL; `restart` starts that member again. */
  killLeader(): Promise<{ restart(): Promise<void> }>;
  /** Fills the store and replaces a follower by a new member; timed from the start of its process. */
  installSnapshot(): Promise<Install>;
  close(): Promise<void>;
}

export const GAP_CLIENTS = 8;
export const ATTEMPT_MS_MAX = 150;
export const VALUE_BYTES = 256;
/** Size of the snapshot for a new member: 100 MB. */
export const FILL_COUNT = 25_600;
export const FILL_VALUE_BYTES = 4_096;

export const fillMegabytes = (FILL_COUNT * FILL_VALUE_BYTES) / 1e6;
