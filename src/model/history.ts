/** The record of who did what (ADR 67). */
import { printable } from '../base/printable.ts';
import type { Caller, Role } from './access.ts';

export const RECORD_MESSAGE = 'history entry recorded';

/** The origin of a change or request. Only `by` is present for Shoal itself, which has no credential. */
export interface Actor {
  /** The name of the credential. It is a user's text. */
  readonly by?: string;
  /** Absent if the credential was rejected. */
  readonly role?: Role;
  readonly via?: Caller['via'];
  /** The id of a credential that the swarm lists. */
  readonly credential?: string;
  /** The client's address, unless it is a process of the host. */
  readonly from?: string;
  /** The host name of the node that took the request. */
  readonly on?: string;
}

/** One object changed by one command, or a request that changed none. It never has a secret or the value of a setting. */
export interface HistoryItem extends Actor {
  /** The store's version after the command. */
  readonly version: number;
  readonly atMs: number;
  /** The kind of the store's command, or of the request. */
  readonly kind: string;
  readonly action: 'create' | 'update' | 'remove' | 'access' | 'refuse';
  readonly objectKind: string;
  readonly id: string;
  readonly name: string;
  /** The state change of a node (`ready → down (heartbeat failure)`), the reason a task failed, or a request's method and path. */
  readonly note?: string;
  /** The names of the settings that an update has changed. It is empty for a write without effect. */
  readonly fields?: readonly string[];
  /** The number of refusals that the entry stands for, if they were only counted. */
  readonly count?: number;
}

export type RequestItem = Omit<HistoryItem, 'version'>;

/** Returns `ci (deployer, certificate, 192.0.2.7 to node1)`. */
export function describeActor({ by = '', role, via, from, on }: Actor): string {
  const details = [role, via, from ? `${from} to ${on}` : on].filter(Boolean).join(', ');
  return details === '' ? by : `${by} (${details})`.trim();
}

/** Returns an entry's note, or else what it has changed. */
export const describeDetails = ({ note, fields }: HistoryItem): string =>
  note ?? (fields?.length === 0 ? 'no change' : fields?.join(', ')) ?? '';

/** Returns the fields of an entry's log line. JSON alone would leave some control characters in users' texts. */
export function toLogFields(item: RequestItem): object {
  const clean = (_: string, value: unknown) =>
    typeof value === 'string' ? printable(value) : value;
  return JSON.parse(JSON.stringify(item, clean));
}
