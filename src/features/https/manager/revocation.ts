/** Revokes the ordered certificates that no proxy serves any more, so a revocation never takes a site down. */
import { errorMessage } from '../../../base/error.ts';
import { timeoutSignal } from '../../../base/io/timeout-signal.ts';
import type { ManagerParts } from '../../../control/index.ts';
import type { IssuedCertificate } from '../../../control/wire/certificate-model.ts';
import { invalidRequest } from '../../../model/swarm-error.ts';
import { type IssuanceView, loadClient } from '../acme/index.ts';
import type { Revocation } from '../core/certificate-status.ts';

/** Shorter than the client's timeout. A repetition continues with the remaining certificates. */
const REVOCATION_MS_MAX = 45_000;

/** @param wanted Empty for all names. @throws SwarmError `SWARM_INVALID`. */
export async function revokeUnserved(
  group: ManagerParts,
  view: () => IssuanceView,
  wanted: readonly string[],
): Promise<Revocation[]> {
  const { rows, names } = view();
  const unknown = wanted.find((name) => !rows.has(name));
  if (unknown !== undefined)
    throw invalidRequest(
      `the swarm has ordered no certificate for ${unknown}: see 'shoal https ls', and revoke a custom one at its issuer`,
    );
  const revoke = openIssuers(view());
  const served = new Set(names);
  const results: Revocation[] = [];
  for (const { name, issued, replaced = [], requests } of rows.values()) {
    if (wanted.length > 0 && !wanted.includes(name)) continue;
    const unserved = issued && !served.has(name) ? [...replaced, issued] : replaced;
    const isPending = issued && served.has(name) && issued.requests < requests;
    let error = isPending ? "its replacement has not been issued yet: see 'shoal https ls'" : '';
    let revoked = 0;
    for (const certificate of unserved.filter(({ notAfterMs }) => notAfterMs > group.nowMs()))
      try {
        await revoke(certificate);
        await forget(group, name, certificate);
        revoked++;
      } catch (cause) {
        error = errorMessage(cause);
      }
    results.push({ name, revoked, ...(error && { error }) });
  }
  return results;
}

/** Returns a function that revokes a certificate at its own issuer, which need not be the swarm's current one. */
function openIssuers({ settings, account }: IssuanceView) {
  const signal = timeoutSignal(REVOCATION_MS_MAX);
  const connect = async (directory: string) => {
    const { AcmeClient } = await loadClient();
    const known = [settings, ...(account?.held ?? [])].find((one) => one.directory === directory);
    const client = new AcmeClient({ ...settings, directory, rootPem: known?.rootPem }, signal);
    await client.connect(() => {});
    return client;
  };
  const clients = new Map<string, ReturnType<typeof connect>>();
  return async (certificate: IssuedCertificate) => {
    const { directory } = certificate;
    await (await clients.getOrInsertComputed(directory, () => connect(directory))).revoke(
      certificate,
    );
  };
}

async function forget(group: ManagerParts, name: string, { keyPem }: IssuedCertificate) {
  const row = group.replica.state.row('certificate', name);
  if (row === undefined) return;
  const { name: _, requests: __, revision, issued, replaced = [], ...rest } = row;
  const state = {
    ...rest,
    ...(issued && issued.keyPem !== keyPem && { issued }),
    replaced: replaced.filter((one) => one.keyPem !== keyPem),
  };
  await group.proposeForCaller({ kind: 'certificate_put', name, revision, state });
}
