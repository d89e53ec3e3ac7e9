/** A replaced certificate stays valid, and a lost node may have its key. The store keeps it so that it can be revoked. */
import type {
  CertificateState,
  IssuedCertificate,
} from '../../../../control/wire/certificate-model.ts';
import { pemBlocks } from '../../../../control/wire/pem.ts';

/** A row has 64 kB, of which the current chain may take half. This is room for about ten certificates. */
const REPLACED_CHARS_MAX = 20_000;

/** Returns a row's `replaced` once its current certificate is replaced too, oldest first. */
export function retireIssued(
  { issued, replaced = [] }: CertificateState,
  nowMs: number,
): IssuedCertificate[] | undefined {
  const last = issued ? [{ ...issued, chainPem: pemBlocks(issued.chainPem)[0] ?? '' }] : [];
  const kept = [...replaced, ...last].filter(({ notAfterMs }) => notAfterMs > nowMs);
  while (JSON.stringify(kept).length > REPLACED_CHARS_MAX) kept.shift();
  return kept.length > 0 ? kept : undefined;
}
