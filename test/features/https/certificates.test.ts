import t from 'tap';
import {
  describeRotation,
  formatCertificates,
  selectOrdered,
} from '../../../src/features/https/cli/command.ts';
import type { CertificateStatus } from '../../../src/features/https/core/certificate-status.ts';
import { findProblems } from '../../../src/features/problems.ts';
import { ago, makeFacts, NOW_MS } from '../../health/problems/facts.ts';

const DAY_MS = 86_400_000;
const NEW: CertificateStatus = { name: 'shop.test', issuer: 'https://ca.test/dir', isDue: true };
const lasting = (daysLeft: number, days = 90) => ({
  ...NEW,
  notBeforeMs: NOW_MS + (daysLeft - days) * DAY_MS,
  notAfterMs: NOW_MS + daysLeft * DAY_MS,
});
const failed = (reason: string, isOfIssuer = false) => ({ failure: { reason, isOfIssuer } });
const unresolved = (seconds: number) =>
  ({
    unreached: {
      verdict: 'unresolved',
      detail: 'it has no A or AAAA record',
      sinceMs: ago(seconds),
    },
  }) as const;
const find = (certificates: CertificateStatus[], disclose?: () => string) =>
  findProblems(makeFacts({}, { certificates }), undefined, disclose).problems;

t.test('an order in progress and a renewal in time are no problems', async (t) => {
  t.strictSame(find([NEW, lasting(29), lasting(31, 365), { ...NEW, ...unresolved(5) }]), []);
});

t.test('a name without a record is one problem, with the refusal as its evidence', async (t) => {
  const problems = find([{ ...NEW, ...unresolved(400), ...failed('dns: NXDOMAIN') }]);
  t.equal(problems.length, 1);
  t.match(problems[0], {
    code: 'host_unreached',
    severity: 'failure',
    effects: ['order_failed'],
    evidence: ['no certificate for shop.test: dns: NXDOMAIN'],
    remedy: /A or AAAA record.*'shoal https renew shop.test'/,
  });
  t.match(find([{ ...lasting(80), isDue: false, ...unresolved(400) }]), [{ severity: 'warning' }]);
});

t.test(
  "a refusal has the issuer's reason and its remedy, which the public does not get",
  async (t) => {
    const limited = {
      ...lasting(20),
      ...failed('rateLimited: too many'),
      nextAttemptMs: NOW_MS + DAY_MS,
      limit: 'of that',
    };
    t.match(find([limited]), [
      {
        code: 'order_failed',
        severity: 'warning',
        remedy: /^wait[^']*$/,
        summary: 'no new certificate for shop.test: rateLimited: too many',
        evidence: [/^the next attempt is at 2027-.*, because of that$/],
      },
    ]);
    t.notMatch(JSON.stringify(find([limited], () => '')), 'too many');
    const shared = ['a.test', 'b.test'].map((name) => ({
      ...NEW,
      name,
      ...failed('externalAccountRequired', true),
    }));
    t.equal(find(shared).length, 1);
    t.match(find(shared), [
      { severity: 'failure', summary: /a.test and b.test/, remedy: /shoal.acme.eab/ },
    ]);
  },
);

t.test(
  'a swarm without an issuer has a failure, and a missing proxy is no problem of each name',
  async (t) => {
    const none = { ...NEW, issuer: 'none', ...failed('the swarm has no issuer', true) };
    t.match(find([none]), [{ severity: 'failure', remedy: /shoal.acme.directory/ }]);
    const unreached = { verdict: 'no-proxy', detail: '', sinceMs: ago(400) } as const;
    t.strictSame(find([{ ...NEW, unreached }]), []);
  },
);

t.test('a near expiry is a warning, and a past one a failure', async (t) => {
  t.match(find([lasting(14)]), [
    { code: 'host_certificate_expiry', severity: 'warning', summary: /expires in 14 days/ },
  ]);
  t.match(find([{ ...lasting(-1), issuer: 'own', isDue: false }]), [
    { severity: 'failure', remedy: /shoal.http.certificate/ },
  ]);
});

t.test('the list shows each state, and a mistyped name gets advice', async (t) => {
  const all = [
    { ...lasting(60), isDue: false, renewAtMs: NOW_MS + DAY_MS },
    { ...NEW, name: 'new.test' },
    { ...NEW, name: 'dns.test', ...unresolved(1), nextAttemptMs: NOW_MS },
    { ...NEW, name: 'bad.test', ...failed('caa: \x1b[2J') },
    { ...lasting(-1), name: 'own.test', issuer: 'own', isDue: false },
  ];
  t.match(formatCertificates(all, NOW_MS).split('\n').slice(1), [
    /^shop.test +ca.test +2027-03-16 08:00:00 UTC +valid, renewal at 2027-01-16/,
    /ordering$/,
    /waiting; it has no A or AAAA record; next attempt at /,
    /failed: caa: \\x1b\[2J$/,
    /own .* expired$/,
  ]);
  t.equal(selectOrdered(all, ' Shop.Test. '), all[0]);
  t.throws(() => selectOrdered(all, 'shpo.test'), /did you mean shop.test\?/);
  t.throws(() => selectOrdered(all, 'own.test'), /uses a custom certificate/);
});

t.test('an old account is named until its issuer has deactivated it', async (t) => {
  const pending = { issuer: 'https://ca.test/dir', isInUse: true, reason: 'it is away' };
  const findOf = (isInUse: boolean, disclose?: () => string) =>
    findProblems(makeFacts({}, { deactivations: [{ ...pending, isInUse }] }), undefined, disclose)
      .problems;
  t.match(findOf(true), [
    { code: 'old_account_active', severity: 'warning', summary: /ca.test\/dir: it is away/ },
  ]);
  t.match(findOf(false), [{ severity: 'note' }]);
  t.notMatch(JSON.stringify(findOf(true, () => '')), 'ca.test');
  t.match(describeRotation({ names: [], pending: [pending] }), /still active \(it is away\)/);
  t.match(describeRotation({ names: [], pending: [] }), 'knows of no old account');
  t.match(find([{ ...NEW, ...failed('unauthorized: Account has been deactivated', true) }]), [
    { remedy: /shoal https rotate/ },
  ]);
});
