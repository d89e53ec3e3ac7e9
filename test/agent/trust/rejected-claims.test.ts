import t from 'tap';
import { RejectedClaims } from '../../../src/agent/trust/rejected-claims.ts';

t.test('a rejected claim is counted each time, logged once, and shown for a while', async (t) => {
  let nowMs = 0;
  let lines = 0;
  const claims = new RejectedClaims({
    log: { warn: () => void lines++ },
    hostnameOf: (id) => (id === 'a' ? 'shop' : undefined),
    nowMs: () => nowMs,
  });
  for (const id of ['a', 'a', 'stranger']) claims.reject('endpoint_grant', id);
  t.same([claims.counts.endpoint_grant, lines], [3, 1]);
  t.match(claims.problems(), [{ code: 'claim_rejected', text: /did not grant to node shop$/ }]);
  nowMs = 3_600_000;
  t.same(claims.problems(), []);
});

t.test('a retracted forgery stays reported, but an outdated endpoint does not', async (t) => {
  const claims = new RejectedClaims({ log: { warn() {} }, hostnameOf: (id) => id, nowMs: () => 0 });
  let isCurrent = true;
  claims.reject('endpoint_withdrawn', 'late', () => isCurrent);
  claims.reject('endpoint_grant', 'thief', () => isCurrent);
  t.equal(claims.problems().length, 2);
  isCurrent = false;
  t.strictSame(
    claims.problems().map(({ text }) => text.split(' ').at(-1)),
    ['thief'],
  );
});
