import { setTimeout as delay } from 'node:timers/promises';
import { nearestWord } from '../../../base/nearest-word.ts';
import { printable } from '../../../base/printable.ts';
import type { AgentClient } from '../../../cli/client/agent-client.ts';
import type { ShoalCommand } from '../../../cli/command-tree.ts';
import { unfinished, usage } from '../../../cli/error.ts';
import { createAgentClient, type SocketFlags } from '../../../cli/flags.ts';
import { formatTable, printJson } from '../../../cli/output.ts';
import { formatUtc } from '../../../model/cron.ts';
import { canonicalHost } from '../../../model/https/http-values.ts';
import type { AccountRotation, CertificateStatus, Revocation } from '../core/certificate-status.ts';
import type { RouteStatus } from '../wire/route-status.ts';
import { addRoutesCommand } from './routes.ts';

declare module '../../../cli/client/routes.ts' {
  interface ShoalAnswers {
    'GET certificates': CertificateStatus[];
    'POST certificates/rotate': AccountRotation;
    'GET https/routes': RouteStatus[];
  }
}

type HttpsFlags = SocketFlags<'json' | 'detach'>;

const POLL_MS = 500;
const SHORT_WAIT_MS = 10_000;
const RENEWAL_MS_MAX = 120_000;

const list = (client: AgentClient) => client.call('GET', '/shoal/v1/certificates');

function describeState(status: CertificateStatus, nowMs: number): string {
  const { isDue, notAfterMs, renewAtMs, failure, unreached, nextAttemptMs, limit } = status;
  const valid = renewAtMs === undefined ? 'valid' : `valid, renewal at ${formatUtc(renewAtMs)}`;
  const idle = (notAfterMs ?? 0) > nowMs ? valid : 'expired';
  const waits = nextAttemptMs !== undefined || unreached !== undefined;
  return [
    failure ? `failed: ${failure.reason}` : !isDue ? idle : waits ? 'waiting' : 'ordering',
    ...(unreached ? [unreached.detail] : []),
    ...(nextAttemptMs
      ? [`next attempt at ${formatUtc(nextAttemptMs)}${limit ? `, because ${limit}` : ''}`]
      : []),
  ].join('; ');
}

export function formatCertificates(all: readonly CertificateStatus[], nowMs: number): string {
  return formatTable(
    ['NAME', 'ISSUER', 'EXPIRES', 'STATE'],
    all.map((one) => [
      one.name,
      URL.canParse(one.issuer) ? new URL(one.issuer).host : one.issuer,
      one.notAfterMs === undefined ? '' : formatUtc(one.notAfterMs),
      describeState(one, nowMs),
    ]),
  );
}

/** @throws CliError CLI_USAGE unless the leader orders the name's certificate. */
export function selectOrdered(
  all: readonly CertificateStatus[],
  wanted: string,
): CertificateStatus {
  const name = canonicalHost(wanted.trim()) ?? wanted;
  const found = all.find((one) => one.name === name);
  if (found?.issuer === 'own')
    throw usage(
      `${name} uses a custom certificate: name new secrets in the label shoal.http.certificate`,
    );
  if (found !== undefined) return found;
  const nearest = nearestWord(
    name,
    all.map((one) => one.name),
  );
  throw usage(
    `the swarm does not manage a certificate for '${printable(wanted)}': ${nearest ? `did you mean ${nearest}?` : "see 'shoal https ls'"}`,
  );
}

async function renew(wanted: string, flags: HttpsFlags): Promise<void> {
  const client = createAgentClient(flags);
  const { name } = selectOrdered(await list(client), wanted);
  await client.call('POST', `/shoal/v1/certificates/${name}/renew`);
  if (flags.detach) return console.log(name);
  for (const endMs = performance.now() + RENEWAL_MS_MAX; ; await delay(POLL_MS)) {
    const status = selectOrdered(await list(client), name);
    if (!status.isDue) return console.log(formatCertificates([status], Date.now()));
    // The request has ended every back-off, so a wait is a limit or follows a new failure.
    const isStuck =
      (status.nextAttemptMs ?? 0) > Date.now() + SHORT_WAIT_MS ||
      status.unreached?.verdict === 'no-proxy';
    if (isStuck || performance.now() > endMs)
      throw unfinished(
        `${name} has no new certificate yet, and the leader keeps trying (${printable(describeState(status, Date.now()))}): see 'shoal status'`,
      );
  }
}

async function revoke(names: readonly string[], flags: HttpsFlags): Promise<void> {
  const query = names.map((name) => `name=${encodeURIComponent(canonicalHost(name) ?? name)}`);
  const path = `/shoal/v1/certificates/revoke?${query.join('&')}`;
  const results = (await createAgentClient(flags).call('POST', path)) as Revocation[];
  const rows = results.map(({ name, revoked, error = '' }) => [name, `${revoked}`, error]);
  console.log(formatTable(['NAME', 'REVOKED', 'ERROR'], rows));
  if (results.some(({ error }) => error))
    throw unfinished(
      'some certificates are still valid: correct the errors, and repeat the command',
    );
  console.log(
    "Certificates in use stay valid. To revoke one, replace it first with 'shoal https renew NAME'.",
  );
}

export function describeRotation({ names, pending }: AccountRotation): string {
  const waits = pending.map(
    ({ issuer, reason = 'no response yet' }) =>
      `The old account at ${printable(issuer)} is still active (${printable(reason)}). The leader keeps trying: see 'shoal status'.`,
  );
  return [
    `Certificates to replace: ${names.length}. 'shoal https ls' shows the progress.`,
    ...(waits.length > 0 ? waits : ['The swarm knows of no old account that is still active.']),
  ].join('\n');
}

export function addHttpsCommands(program: ShoalCommand): void {
  const https = program.command('https').description('Manage hostnames and their certificates');
  addRoutesCommand(https);
  https
    .command('ls')
    .alias('list')
    .description('List the certificates of hostnames')
    .option('--json', 'print JSON')
    .examples('shoal https ls')
    .agentAction(async (flags: HttpsFlags) => {
      const all = await list(createAgentClient(flags));
      if (flags.json) printJson(all);
      else console.log(formatCertificates(all, Date.now()));
    });
  https
    .command('renew')
    .argument('<name>')
    .description('Order a new certificate for a hostname now')
    .option('-d, --detach', 'do not wait for the certificate')
    .notes(`The leader renews certificates automatically. This command skips the backoff after a failure, and replaces
a valid certificate and its key. Rate limits still apply.`)
    .examples('shoal https renew shop.example.org')
    .agentAction(renew);
  https
    .command('revoke')
    .argument('[name...]', 'hostnames (default: all)')
    .description('Revoke replaced and unused certificates at their issuer after a key compromise')
    .notes(
      "A certificate in use is never revoked: run 'shoal https renew' or 'shoal https rotate' first.",
    )
    .examples('shoal https revoke shop.example.org', 'shoal https revoke')
    .agentAction(revoke);
  https
    .command('rotate')
    .description('Replace the ACME account and all its certificates after a key compromise')
    .examples('shoal https rotate')
    .agentAction(async (flags: HttpsFlags) => {
      const answer = await createAgentClient(flags).call('POST', '/shoal/v1/certificates/rotate');
      console.log(describeRotation(answer));
    });
}
