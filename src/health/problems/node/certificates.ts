import { X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import type { AgentConfig } from '../../../agent/host/config.ts';
import type { NodeIdentity } from '../../../control/index.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { type CertificateFacts, certificateProblems } from '../../diagnose/index.ts';

function readValidity(use: CertificateFacts['use'], pem: string): CertificateFacts {
  const { validFrom, validTo } = new X509Certificate(pem);
  return { use, notBeforeMs: Date.parse(validFrom), expiresAtMs: Date.parse(validTo) };
}

export function checkIdentity({ certPem, caPem }: NodeIdentity, nowMs: number): DetectedProblem[] {
  // During a rotation, the last root is the one that stays.
  const root = caPem.slice(caPem.lastIndexOf('-----BEGIN'));
  return [readValidity('node', certPem), readValidity('root', root)].flatMap((one) =>
    certificateProblems(one, nowMs),
  );
}

/** @throws Error if the file of `--tls-cert` cannot be read or parsed. */
export async function checkApiCertificate({ keys }: AgentConfig): Promise<DetectedProblem[]> {
  const file = keys['tls-cert'];
  if (file === undefined) return [];
  return certificateProblems(readValidity('api', await readFile(file, 'utf8')), Date.now());
}
