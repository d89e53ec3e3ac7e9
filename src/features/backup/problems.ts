import type { FeatureProblems } from '../../health/problems/core/rule.ts';
import {
  failedBackups,
  missingBackups,
  overdueBackups,
  unconfirmedRebuild,
} from './core/backup-rules.ts';

export const backupProblems: FeatureProblems = {
  rules: {
    backup_failed: failedBackups,
    backup_overdue: overdueBackups,
    backup_missing: missingBackups,
    rebuild_unconfirmed: unconfirmedRebuild,
  },
};
