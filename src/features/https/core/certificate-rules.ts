/** These rules evaluate the certificates of host names. Only managers know them. */

import {
  exactly,
  type RuleContext,
  type Rules,
  SWARM,
} from '../../../health/problems/core/rule.ts';
import { formatSpan, listWords } from '../../../health/problems/core/words.ts';
import { formatUtc } from '../../../model/cron.ts';
import { defineProblems } from '../../../model/problem-texts.ts';
import { readReason } from '../../../model/task-reasons.ts';
import {
  type CertificateStatus,
  expiryNoticeMs,
  type PendingDeactivation,
} from './certificate-status.ts';

declare module '../../../health/problems/core/facts.ts' {
  interface Facts {
    readonly certificates?: readonly CertificateStatus[] | undefined;
    readonly deactivations?: readonly PendingDeactivation[] | undefined;
  }
}

/** A new proxy needs this long, and so does an order despite a silent check. */
const DURATION_MS_MIN = { unresolved: 10_000, foreign: 20_000, silent: 60_000 };
const DIRECTORY_FLAG = "'shoal swarm update --label-add shoal.acme.directory=URL'";

const UNREACHED_REMEDIES = {
  unresolved: 'create an A or AAAA record with the address of a node',
  foreign: 'correct or delete that record, so that all records point to port 80 of a node',
  silent: 'open port 80 to the internet, and delete the records of hosts that are gone',
};

const BINDING_REMEDY =
  "create a secret with the issuer's KEY_ID:HMAC_KEY, and name it in the swarm's label shoal.acme.eab";

/** The patterns match the types of RFC 8555 §6.7. */
const ISSUER_REMEDIES: readonly (readonly [RegExp, string])[] = [
  [/^externalAccountRequired/, BINDING_REMEDY],
  [/^(invalid|unsupported)Contact/, "correct the swarm's label shoal.acme.email"],
  [/^invalidProfile/, "correct or remove the swarm's label shoal.acme.profile"],
  [/^rateLimited/, 'wait: the leader tries again when the issuer allows it'],
  // Another swarm from the same snapshot has rotated the key, or this one was restored from before a rotation.
  [/^unauthorized.*deactivated/, "run 'shoal https rotate' for a new account"],
  [/^caa/, "allow the issuer in the domain's CAA records"],
  [
    /^rejectedIdentifier/,
    'choose a name that the issuer accepts, or set the label shoal.http.certificate to your own secrets, or to none for plain HTTP',
  ],
  [
    /^(dns|connection|unauthorized|incorrectResponse)/,
    'make all public A and AAAA records of the name point to port 80 of a node',
  ],
];

function adviseOnOrder(reason: string): string {
  if (readReason('noIssuer', reason))
    return `name one with ${DIRECTORY_FLAG}, or give the services the label shoal.http.certificate=none`;
  if (readReason('badBinding', reason)) return BINDING_REMEDY;
  const away = readReason('issuerUnreachable', reason);
  // The error is that of Node.js.
  if (away?.error.includes('certificate'))
    return "check the leader's clock, and put the root certificate of the issuer's HTTPS server in the swarm's label shoal.acme.root";
  if (away || readReason('notAcme', reason)?.what === 'directory')
    return "check the swarm's label shoal.acme.directory, and that every manager can reach it";
  return ISSUER_REMEDIES.find(([type]) => type.test(reason))?.[1] ?? "read the issuer's reason";
}

const isServed = ({ notAfterMs = 0 }: CertificateStatus, { atMs }: RuleContext) =>
  notAfterMs > atMs;
const objectOf = ({ name }: CertificateStatus) => ({ kind: 'host', name }) as const;

type Fields = CertificateStatus & Pick<RuleContext, 'isPublic'>;

function describeWait({ nextAttemptMs, limit }: CertificateStatus): string[] {
  if (nextAttemptMs === undefined) return [];
  return [`the next attempt is at ${formatUtc(nextAttemptMs)}${limit ? `, because ${limit}` : ''}`];
}

const retry = ({ name, limit, isDue }: CertificateStatus) =>
  isDue && limit === undefined ? `; 'shoal https renew ${name}' tries immediately` : '';

const certificateOf = (name: string) => `certificate ${name}` as const;

const createProblem = defineProblems({
  host_unreached: (f: Fields & { verdict: keyof typeof UNREACHED_REMEDIES; detail: string }) => ({
    object: objectOf(f),
    text: `${f.name} does not point to the swarm${f.isPublic ? '' : `: ${f.detail}`}`,
    evidence: describeWait(f),
    remedy: UNREACHED_REMEDIES[f.verdict] + retry(f),
    causes: ['quorum'],
    explains: [certificateOf(f.name)],
  }),
  /** The status is that of the first of the names. */
  order_failed: (f: Fields & { names: string[]; areServed: boolean }) => ({
    object: f.failure?.isOfIssuer ? SWARM : objectOf(f),
    text: `no ${f.areServed ? 'new ' : ''}certificate for ${listWords(f.names)}${f.isPublic ? '' : `: ${f.failure?.reason ?? f.limit}`}`,
    evidence: describeWait(f),
    remedy:
      adviseOnOrder(f.failure?.reason ?? 'rateLimited') +
      (f.nextAttemptMs === undefined ? '' : retry(f)),
    causes: f.failure?.isOfIssuer ? [] : f.names.map(certificateOf),
    explains: f.names.map(certificateOf),
  }),
  old_account_active: (f: PendingDeactivation & Pick<RuleContext, 'isPublic'>) => ({
    object: SWARM,
    severity: f.isInUse ? 'warning' : 'note',
    text: `a replaced ACME account key can still get certificates${f.isPublic ? '' : ` from ${f.issuer}: ${f.reason ?? 'the issuer has not answered yet'}`}`,
    remedy:
      'check that the managers can reach the issuer, because the leader keeps trying to deactivate the old account; if the issuer refuses the key, ask its operator to deactivate the account',
  }),
  host_certificate_expiry: (f: CertificateStatus & { notAfterMs: number; leftMs: number }) => ({
    object: objectOf(f),
    severity: f.leftMs > 0 ? 'warning' : 'failure',
    text: `the certificate of ${f.name} ${f.leftMs > 0 ? `expires in ${formatSpan(f.leftMs)}` : 'has expired'}`,
    evidence: [`it is valid until ${formatUtc(f.notAfterMs)}`],
    remedy:
      f.issuer === 'own'
        ? 'create secrets with a new certificate, and name them in the label shoal.http.certificate'
        : `'shoal https ls' shows why the renewal is late${retry(f)}`,
  }),
});

export const CERTIFICATE_RULES: Rules = {
  host_unreached: (context) =>
    (context.certificates ?? []).map((one) => {
      if (one.unreached === undefined) return undefined;
      const { verdict, detail, sinceMs } = one.unreached;
      // The problem `http_proxy_missing` says so once for all names.
      if (verdict === 'no-proxy') return undefined;
      return {
        ...createProblem('host_unreached', { ...one, verdict, detail, isPublic: context.isPublic }),
        severity: isServed(one, context) ? 'warning' : 'failure',
        since: exactly(context, sinceMs),
        durationMsMin: one.failure?.isOfIssuer === false ? 0 : DURATION_MS_MIN[verdict],
      };
    }),

  order_failed(context) {
    const { certificates = [], isPublic } = context;
    const failed = certificates.filter(({ failure, limit }) => failure ?? limit);
    const shared = failed.filter(({ failure }) => failure?.isOfIssuer);
    const single = failed.filter((one) => !one.failure?.isOfIssuer).map((one) => [one]);
    return [shared, ...single].map((group) => {
      const [first] = group;
      if (first === undefined) return undefined;
      const names = group.map(({ name }) => name);
      const areServed = group.every((one) => isServed(one, context));
      return {
        ...createProblem('order_failed', { ...first, names, areServed, isPublic }),
        severity: areServed ? 'warning' : 'failure',
      };
    });
  },

  old_account_active({ deactivations = [], isPublic }) {
    const first = deactivations.find(({ isInUse }) => isInUse) ?? deactivations[0];
    return [first && createProblem('old_account_active', { ...first, isPublic })];
  },

  host_certificate_expiry: ({ certificates = [], atMs }) =>
    certificates.map((one) => {
      const { notBeforeMs, notAfterMs } = one;
      if (notBeforeMs === undefined || notAfterMs === undefined) return undefined;
      if (atMs < expiryNoticeMs(notBeforeMs, notAfterMs)) return undefined;
      const leftMs = notAfterMs - atMs;
      return createProblem('host_certificate_expiry', { ...one, notAfterMs, leftMs });
    }),
};
