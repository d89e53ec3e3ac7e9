import type { BackupSettings } from '../../../model/backup/settings.ts';
import type { BackupRow, ItemState } from '../../../model/backup/state.ts';
import { listBuiltImages, type SwarmState } from '../../images/core/directory.ts';
import { APART_WARNING } from './clusters.ts';
import { listDoubtWarnings } from './doubts.ts';
import { listDumpWarnings } from './dump-warnings.ts';
import { listMounts, type MountStatus } from './inventory.ts';
import { type PinnedState, planReplicas } from './replicas.ts';
import { findNextRunMs, isOverdue } from './schedule.ts';
import { listEmptyWarnings } from './vanished-data.ts';
import { describeRotation, type RotationStatus } from './verification.ts';

export interface ItemStatus extends ItemState {
  readonly service?: string;
  readonly nodeId?: string;
  readonly hostname?: string;
  readonly isOverdue: boolean;
  /** Reasons to doubt that the last good backup is complete. */
  readonly warnings?: readonly string[];
}

/** The response of `GET /shoal/v1/backup`. Viewers can read it, so it has no secrets. */
export interface BackupStatus {
  /** Absent while backups are not configured. */
  readonly settings?: Omit<BackupSettings, 'access'> & { readonly repository: string };
  readonly run: number;
  readonly state: 'idle' | 'requested' | 'running';
  readonly nextRunMs?: number | undefined;
  readonly maintenanceError?: string | undefined;
  readonly rotation?: RotationStatus;
  readonly items: readonly ItemStatus[];
  /** All data of the swarm's services, whether it is saved or not. */
  readonly mounts: readonly MountStatus[];
}

export function describeBackups(
  state: PinnedState & SwarmState,
  row: BackupRow | undefined,
  nowMs: number,
): BackupStatus {
  const known = new Map(row?.items.map((one) => [one.item, one]));
  const plans = planReplicas(state, row?.items ?? []);
  const mounts = listMounts(state, plans, row?.items ?? []);
  const items = [
    { item: 'swarm' },
    ...(row && listBuiltImages(state).length > 0 ? [{ item: 'images' }] : []),
    ...plans.map(({ item, nodeId, hostname, replica }) => {
      const success = known.get(item)?.success;
      const warnings = [
        ...listDoubtWarnings(success?.doubt),
        ...(success?.isApart ? [APART_WARNING] : []),
        ...listEmptyWarnings(replica.sources, success),
        ...listDumpWarnings(replica.sources, success),
      ];
      return {
        item,
        nodeId,
        hostname,
        service: replica.service,
        ...(warnings.length > 0 && { warnings }),
      };
    }),
  ].map((one) => ({
    run: 0,
    ...one,
    ...known.get(one.item),
    isOverdue: row !== undefined && isOverdue(row, known.get(one.item), nowMs),
  }));
  if (row === undefined) return { run: 0, state: 'idle', items, mounts };
  const { access, schedule, timezone, keep, verify } = row.settings;
  const rotation = describeRotation(row);
  return {
    settings: { repository: access.repository, schedule, timezone, keep, verify },
    run: row.run,
    state: row.isRunning ? 'running' : row.isRequested ? 'requested' : 'idle',
    nextRunMs: findNextRunMs(row, nowMs),
    maintenanceError: row.maintenanceError,
    ...(rotation && { rotation }),
    items,
    mounts,
  };
}
