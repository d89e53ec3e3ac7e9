import t from 'tap';
import { parseConstraint, satisfies } from '../../src/model/constraint.ts';
import {
  areDisjointSites,
  constraintOfSite,
  isAtSite,
  SITE_CHARS_MAX,
  SITE_SYNTAX,
} from '../../src/model/sites.ts';

const VALUES = [
  ...['berlin', 'Berlin', 'berlin-2', 'berlin.2', 'berlinx2', 'New York', 'São Paulo', 'SÃO PAULO'],
  ...['../x', '*', 'b*', '/x/', 'x', '~x', 'a==b', 'a=b', '東京', '🏪', '$HOME', '(', '\\'],
  'é'.repeat(SITE_CHARS_MAX),
];

const nodeAt = (value: string | undefined) => ({
  id: 'n',
  address: '',
  spec: { role: 'worker', labels: value === undefined ? {} : { site: value } },
  description: {
    hostname: 'n',
    os: 'linux',
    architecture: 'arm64',
    engineLabels: { site: 'berlin' },
  },
});

t.test('the constraint of a site selects exactly its nodes, whatever its value', async (t) => {
  for (const value of VALUES) {
    const site = { key: 'site', value };
    t.strictSame(SITE_SYNTAX.parse(`site=${value}`), site);
    const constraint = parseConstraint(constraintOfSite(site));
    if (typeof constraint === 'string') throw new Error(`${value}: ${constraint}`);
    for (const other of [...VALUES, undefined, '', `${value}x`]) {
      const isSame = other?.toLowerCase() === value.toLowerCase();
      const node = nodeAt(other);
      t.equal(satisfies(node, constraint), isSame, `${value} and ${other}`);
      t.equal(isAtSite(node.spec.labels, site), isSame, `${value} and ${other}`);
    }
  }
});

t.test('a site needs a label name and a printable value of bounded length', async (t) => {
  for (const text of ['', 'site', '=x', 'site=', 'a b=x', 'site= x', 'site=a\nb'])
    t.equal(SITE_SYNTAX.parse(text), undefined, text);
  t.equal(SITE_SYNTAX.parse(`site=${'x'.repeat(SITE_CHARS_MAX + 1)}`), undefined);
});

t.test('only different values of one label are disjoint', async (t) => {
  const berlin = { key: 'site', value: 'berlin' };
  t.equal(areDisjointSites(berlin, { key: 'site', value: 'paris' }), true);
  t.equal(areDisjointSites(berlin, { key: 'site', value: 'Berlin' }), false);
  t.equal(areDisjointSites(berlin, { key: 'region', value: 'north' }), false);
  t.equal(areDisjointSites(berlin, undefined), false);
  t.equal(areDisjointSites(undefined, undefined), false);
});
