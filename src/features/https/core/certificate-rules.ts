/** These rules judge the certificates of host names. Only managers know them. */

import { formatUtc } from '../../../model/cron.js';
import { readReason } from '../../../model/task-reasons.js';
import {
  exactly,
  type Rule,
  type RuleContext,
  type RuleResult,
} from '../../../tools/health/problems/core/rule.js';
import { formatSpan, listWords } from '../../../tools/health/problems/core/words.js';
import { type CertificateStatus, expiryNoticeMs } from './certificate-status.js';

declare module '../../../tools/health/problems/core/facts.js' {
  interface Facts {
    readonly certificates?: readonly CertificateStatus[] | undefined;
  }
}

/** A new proxy needs this long, and so does an order despite a silent check. */
const DURATION_MS_MIN = { unresolved: 10_000, foreign: 20_000, silent: 60_000 };
const DIRECTORY_FLAG = "'shoal swarm update --label-add shoal.acme.directory=URL'";

const UNREACHED_REMEDIES = {
  unresolved: 'create an A or AAAA record with the address of a node',
  foreign: 'correct or delete that record, so that all records lead to port 80 of a node',
  silent: 'open port 80 to the internet, and delete the records of hosts that are gone',
};

const BINDING_REMEDY =
  "create a secret with the issuer's KEY_ID:HMAC_KEY, and name it in the swarm's label shoal.acme.eab";

/** The patterns match the types of RFC 8555 §6.7. */
const ISSUER_REMEDIES: readonly (readonly [RegExp, string])[] = [
  [/^externalAccountRequired/, BINDING_REMEDY],
  [/^(invalid|unsupported)Contact/, "correct the swarm's label shoal.acme.email"],
  [/^rateLimited/, 'wait: the leader tries again when the issuer allows it'],
  [/^caa/, "allow the issuer in the domain's CAA records"],
  [
    /^rejectedIdentifier/,
    'choose a name that the issuer accepts, or give an own certificate with the label shoal.http.certificate',
  ],
  [
    /^(dns|connection|unauthorized|incorrectResponse)/,
    'make all public A and AAAA records of the name lead to port 80 of a node',
  ],
];

function adviseOnOrder(reason: string): string {
  if (readReason('noIssuer', reason))
    return `name one with ${DIRECTORY_FLAG}, or give the services the label shoal.http.certificate=none`;
  if (readReason('badBinding', reason)) return BINDING_REMEDY;
  const away = readReason('issuerAway', reason);
  // The error is that of Node.js.
  if (away?.error.includes('certificate'))
    return "check the leader's clock, and give the root of the issuer's HTTPS server in the swarm's label shoal.acme.root";
  if (away || readReason('notAcme', reason)?.what === 'directory')
    return "check the swarm's label shoal.acme.directory, and that every manager can reach it";
  return ISSUER_REMEDIES.find(([type]) => type.test(reason))?.[1] ?? "read the issuer's reason";
}

const isServed = ({ notAfterMs = 0 }: CertificateStatus, { atMs }: RuleContext) =>
  notAfterMs > atMs;
const objectOf = ({ name }: CertificateStatus) => ({ kind: 'host', name }) as const;

function describeWait({ nextAttemptMs, limit }: CertificateStatus): string[] {
  if (nextAttemptMs === undefined) return [];
  return [`the next attempt is at ${formatUtc(nextAttemptMs)}${limit ? `, because ${limit}` : ''}`];
}

const retry = ({ name, limit, isDue }: CertificateStatus) =>
  isDue && limit === undefined ? `; 'shoal https renew ${name}' tries at once` : '';

export const unreachedNames: Rule = (context) =>
  (context.certificates ?? []).flatMap((one): RuleResult[] => {
    if (one.unreached === undefined) return [];
    const { verdict, detail, sinceMs } = one.unreached;
    // The problem `http_proxy_missing` says so once for all names.
    if (verdict === 'no-proxy') return [];
    return [
      {
        object: objectOf(one),
        severity: isServed(one, context) ? 'warning' : 'failure',
        summary: `${one.name} does not lead to the swarm${context.isPublic ? '' : `: ${detail}`}`,
        evidence: describeWait(one),
        remedy: UNREACHED_REMEDIES[verdict] + retry(one),
        since: exactly(sinceMs),
        durationMsMin: one.failure?.isOfIssuer === false ? 0 : DURATION_MS_MIN[verdict],
        causes: ['quorum'],
        explains: [`certificate ${one.name}`],
      },
    ];
  });

export const refusedOrders: Rule = (context) => {
  const failed = (context.certificates ?? []).filter(({ failure, limit }) => failure ?? limit);
  const shared = failed.filter(({ failure }) => failure?.isOfIssuer);
  const groups = [shared, ...failed.filter((one) => !one.failure?.isOfIssuer).map((one) => [one])];
  return groups.flatMap((group): RuleResult[] => {
    const [first] = group;
    if (first === undefined) return [];
    const { reason = first.limit ?? '', isOfIssuer = false } = first.failure ?? {};
    const remedy = adviseOnOrder(first.failure ? reason : 'rateLimited');
    const conditions = group.map(({ name }) => `certificate ${name}` as const);
    const areServed = group.every((one) => isServed(one, context));
    return [
      {
        object: isOfIssuer ? { kind: 'swarm', name: 'swarm' } : objectOf(first),
        severity: areServed || first.issuer === 'none' ? 'warning' : 'failure',
        summary: `no ${areServed ? 'new ' : ''}certificate for ${listWords(group.map(({ name }) => name))}${context.isPublic ? '' : `: ${reason}`}`,
        evidence: describeWait(first),
        remedy: remedy + (first.nextAttemptMs === undefined ? '' : retry(first)),
        causes: isOfIssuer ? [] : conditions,
        explains: conditions,
      },
    ];
  });
};

export const expiringCertificates: Rule = ({ certificates = [], atMs }) =>
  certificates.flatMap((one): RuleResult[] => {
    const { name, notBeforeMs, notAfterMs } = one;
    if (notBeforeMs === undefined || notAfterMs === undefined) return [];
    if (atMs < expiryNoticeMs(notBeforeMs, notAfterMs)) return [];
    const hasExpired = notAfterMs <= atMs;
    return [
      {
        object: objectOf(one),
        severity: hasExpired ? 'failure' : 'warning',
        summary: `the certificate of ${name} ${hasExpired ? 'has expired' : `expires in ${formatSpan(notAfterMs - atMs)}`}`,
        evidence: [`it is valid until ${formatUtc(notAfterMs)}`],
        remedy:
          one.issuer === 'own'
            ? 'create secrets with a new certificate, and name them in the label shoal.http.certificate'
            : `'shoal https ls' shows why the renewal is late${retry(one)}`,
      },
    ];
  });
