import t from 'tap';
import {
  ADMIN_RIGHTS,
  hasExpired,
  isSameRights,
  mayChangeStack,
  type Rights,
} from '../../src/model/access.ts';

const DEPLOYER: Rights = { role: 'deployer', stacks: ['shop', 'wiki'], grants: ['port=80'] };

t.test('rights are equal if their role, stacks and grants are, in any order', async (t) => {
  for (const [other, isSame] of [
    [{ stacks: ['wiki', 'shop'] }, true],
    [{ role: 'viewer' }, false],
    [{ stacks: ['shop'] }, false],
    [{ grants: ['port=80', 'host'] }, false],
  ] as const)
    t.equal(isSameRights(DEPLOYER, { ...DEPLOYER, ...other }), isSame, JSON.stringify(other));
  t.ok(isSameRights(ADMIN_RIGHTS, { role: 'admin', stacks: [], grants: [] }));
});

t.test('an admin changes anything, a deployer its stacks, and a viewer nothing', async (t) => {
  for (const [role, allowed] of [
    ['admin', ['shop', 'blog', undefined]],
    ['deployer', ['shop']],
    ['viewer', []],
  ] as const)
    t.strictSame(
      ['shop', 'blog', undefined].filter((stack) => mayChangeStack({ ...DEPLOYER, role }, stack)),
      allowed,
      role,
    );
});

t.test(
  'a credential is valid up to and including its expiry, and for ever without one',
  async (t) => {
    t.equal(hasExpired({ expiresAtMs: 1_000 }, 1_000), false);
    t.equal(hasExpired({ expiresAtMs: 1_000 }, 1_001), true);
    t.equal(hasExpired({}, Number.MAX_SAFE_INTEGER), false);
  },
);
