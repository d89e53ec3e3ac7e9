import type { FeatureProblems } from '../../health/problems/core/rule.ts';
import { failedAlerts, failedHeartbeats } from './core/alert-rules.ts';

export const alertsProblems: FeatureProblems = {
  rules: { alert_failed: failedAlerts, heartbeat_failed: failedHeartbeats },
};
