import { isRefusedByIssuer } from '../../../../model/https/acme-values.ts';
import type { CertificateStatus } from '../../core/certificate-status.ts';
import { dueTimeMs, longest, renewalTimeMs, waitForAccount } from './limits.ts';
import { type AcmeView, hasOpenOrder, rowOf, waitForIssuer, waitForOrder } from './plan.ts';

/** The error for a private name, written like an ACME problem from the issuer (RFC 8555 §6.7). */
const PRIVATE_NAME = "rejectedIdentifier: Let's Encrypt certifies only names of public domains";

/** Describes the names for which the leader orders certificates. Any manager can do that. */
export function describeOrdered(view: AcmeView, nowMs: number): CertificateStatus[] {
  const { directory, fault } = view.settings;
  const ofAccount = waitForAccount(view.rows.values(), directory, nowMs);
  const ofIssuer = waitForIssuer(view, nowMs);
  const { failure: shared } = view.account ?? {};
  const sharedReason = fault ?? (shared?.directory === directory ? shared.reason : undefined);
  return view.names.map((name) => {
    const row = rowOf(view, name);
    const { issued, failure, check } = row;
    const isDue = dueTimeMs(row, view.settings) <= nowMs;
    const times = issued && {
      notBeforeMs: issued.notBeforeMs,
      notAfterMs: issued.notAfterMs,
      renewAtMs: renewalTimeMs(issued),
    };
    const common = { name, issuer: issued?.directory ?? directory, ...times, isDue };
    if (isRefusedByIssuer(name, directory))
      return { ...common, failure: { reason: PRIVATE_NAME, isOfIssuer: false, isFinal: true } };
    const reason = sharedReason ?? (failure?.directory === directory ? failure.reason : undefined);
    const { untilMs, limit } = longest(ofIssuer, waitForOrder(view, row, ofAccount, nowMs));
    // The leader does not repeat the check while an order is open.
    const isChecked = check !== undefined && !(isDue && hasOpenOrder(view, row) && !failure);
    return {
      ...common,
      ...(isDue &&
        reason !== undefined && {
          failure: {
            reason,
            isOfIssuer: sharedReason !== undefined,
            ...(directory === 'none' && { isFinal: true }),
          },
        }),
      ...(isChecked &&
        check.verdict !== 'reached' &&
        (isDue || check.hasPassed) && {
          unreached: { verdict: check.verdict, detail: check.detail, sinceMs: check.sinceMs },
        }),
      ...(isDue &&
        untilMs > nowMs &&
        untilMs < Infinity && { nextAttemptMs: untilMs, ...(limit && { limit }) }),
    };
  });
}
