import type { FeatureProblems } from '../../tools/health/problems/core/rule.js';
import { failedAlerts, failedHeartbeats } from './core/alert-rules.js';

export const alertsProblems: FeatureProblems = {
  rules: { alert_failed: failedAlerts, heartbeat_failed: failedHeartbeats },
};
