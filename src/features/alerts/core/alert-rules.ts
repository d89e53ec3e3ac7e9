import type { Rule } from '../../../health/problems/core/rule.ts';
import type { DeliveryErrors } from '../../../model/alerts/state.ts';
import { defineProblems } from '../../../model/problem-texts.ts';

declare module '../../../health/problems/core/facts.ts' {
  interface Facts {
    /** Delivery errors of the webhook and the heartbeat. Absent on workers. */
    readonly alertErrors?: DeliveryErrors | undefined;
  }
}

const createProblem = defineProblems({
  alert_failed: (f: { cause: string }) => ({
    text: `alerts cannot be delivered to the webhook: ${f.cause}`,
    remedy:
      "check the receiver with 'shoal alert test', or replace it with 'shoal alert setup --webhook-file FILE'",
  }),
  heartbeat_failed: (f: { cause: string }) => ({
    text: `the heartbeat cannot be delivered: ${f.cause}`,
    remedy:
      "check the monitor with 'shoal alert test', or replace it with 'shoal alert setup --heartbeat-file FILE'",
  }),
});

export const failedAlerts: Rule = ({ alertErrors: errors }) =>
  errors?.webhook ? [createProblem('alert_failed', { cause: errors.webhook })] : [];

export const failedHeartbeats: Rule = ({ alertErrors: errors }) =>
  errors?.heartbeat ? [createProblem('heartbeat_failed', { cause: errors.heartbeat })] : [];
