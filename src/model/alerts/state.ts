/** The store's alert row and its transitions. */
import type { ProblemObjectKind } from '../problem-codes.ts';
import type { AlertSettings, AlertSeverity, Channel } from './settings.ts';

export const OPEN_ALERTS_MAX = 1000;

/** A problem that the receiver has been told about. */
export interface OpenAlert {
  readonly key: string;
  readonly code: string;
  readonly severity: AlertSeverity;
  readonly object: { readonly kind: ProblemObjectKind; readonly name: string };
  readonly summary: string;
  readonly sinceMs: number;
  readonly nodes: readonly string[];
  /** The longest pause of a flapping problem before it was sent. */
  readonly gapMs: number;
  /** The managers' era when it was sent. */
  readonly era: number;
}

/** Why deliveries fail. An empty string means that they work. */
export type DeliveryErrors = Readonly<Record<Channel, string>>;

export interface AlertRow {
  readonly settings: AlertSettings;
  /** Identifies the receiver: the store's version when the webhook or its format was set. */
  readonly generation: number;
  /** Differs from the managers' era after a restore or a recovery, until the receiver has been told. */
  readonly era: number;
  readonly open: readonly OpenAlert[];
  readonly errors: DeliveryErrors;
}

export type AlertConfiguration = Pick<AlertRow, 'settings' | 'era'>;

/** What a manager has delivered. It is a delta, so that the records of an old and a new leader merge. */
export interface AlertRecord {
  readonly generation: number;
  readonly opened: readonly OpenAlert[];
  readonly closed: readonly string[];
  readonly era?: number;
  readonly errors?: Partial<DeliveryErrors>;
}

/** A new receiver knows nothing yet, so it starts without open alerts. */
export function configure(
  old: AlertRow | undefined,
  { settings, era }: AlertConfiguration,
  version: number,
): AlertRow {
  if (old && old.settings.webhook === settings.webhook && old.settings.format === settings.format)
    return { ...old, settings };
  return { settings, era, generation: version, open: [], errors: { webhook: '', heartbeat: '' } };
}

/** Returns the same row if the record is about a previous receiver. */
export function applyRecord(row: AlertRow, record: AlertRecord): AlertRow {
  if (record.generation !== row.generation) return row;
  const replaced = new Set([...record.closed, ...record.opened.map(({ key }) => key)]);
  const kept = row.open.filter(({ key }) => !replaced.has(key));
  return {
    ...row,
    era: record.era ?? row.era,
    open: [...kept, ...record.opened].slice(0, OPEN_ALERTS_MAX),
    errors: { ...row.errors, ...record.errors },
  };
}
