import type { HealthConfig } from '../../../../model/service-model.ts';
import { HEALTH_DEFAULTS, hasHealthCheck } from '../../../../runtime/core/health.ts';
import { PAUSE_MS_MAX } from './limits.ts';

/** A check's command may have a timeout of its own, which is rarely shorter than this. */
const COMMAND_TIMEOUT_MS = 1_000;

/**
 * Returns the longest pause that makes no healthy task unhealthy. That takes `retries` failures in a row, an interval
 * apart. A check of a paused task hangs, and is assumed to fail no sooner than after half of its timeout.
 */
export function limitPauseMs(checks: readonly HealthConfig[]): number {
  const tolerated = checks.filter(hasHealthCheck).map((check) => {
    const read = (name: keyof typeof HEALTH_DEFAULTS) => check[name] || HEALTH_DEFAULTS[name];
    const timeoutMs = Math.min(read('timeoutMs'), COMMAND_TIMEOUT_MS);
    return (read('retries') - 1) * (read('intervalMs') + timeoutMs / 2) + timeoutMs / 2;
  });
  return Math.min(PAUSE_MS_MAX, ...tolerated);
}
