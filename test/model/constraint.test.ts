import t from 'tap';
import {
  checkPatternSize,
  parseConstraint,
  parseConstraints,
  satisfies,
} from '../../src/model/constraint.ts';
import { nodeOf } from '../control/orchestrate/objects.ts';

const node = nodeOf('alpha-1', {
  labels: { zone: 'a', disk: 'ssd1', empty: '' },
  engineLabels: { storage: 'zfs' },
  role: 'manager',
  address: '10.1.2.3',
});

function isSatisfied(text: string): boolean | string {
  const constraint = parseConstraint(text);
  return typeof constraint === 'string' ? constraint : satisfies(node, constraint);
}

t.test("supports Docker's keys and operators", async (t) => {
  const cases: readonly (readonly [string, boolean])[] = [
    ['node.id==alpha-1', true],
    ['node.id!=alpha-1', false],
    ['NODE.ID == ALPHA-1', true],
    ['node.hostname==alpha-1', true],
    ['node.hostname!=beta', true],
    ['node==alpha-1', true],
    ['node.role==manager', true],
    ['node.role!=manager', false],
    ['node.platform.os==linux', true],
    ['node.platform.arch==x86_64', true],
    ['node.platform.arch==amd64', true],
    ['node.platform.arch!=amd64', false],
    ['node.labels.zone==a', true],
    ['node.labels.zone==A', true],
    ['node.labels.ZONE==a', false],
    ['node.labels.zone!=b', true],
    ['node.labels.none!=b', true],
    ['node.labels.none==b', false],
    ['node.labels.toString==b', false],
    ['engine.labels.storage==zfs', true],
    ['engine.labels.storage!=zfs', false],
    ['node.ip==10.1.2.3', true],
    ['node.ip!=10.1.2.3', false],
    ['node.ip==10.1.0.0/16', true],
    ['node.ip!=10.1.0.0/16', false],
    ['node.ip==fd00::/8', false],
    ['node.ip==nowhere', false],
    ['node.colour==red', false],
    ['node.colour!=red', false],
  ];
  for (const [text, want] of cases) t.equal(isSatisfied(text), want, text);
});

t.test('supports globs and regular expressions of the classic Swarm', async (t) => {
  const cases: readonly (readonly [string, boolean])[] = [
    ['node.labels.disk==ssd*', true],
    ['node.labels.disk==SSD*', true],
    ['node.labels.disk==*1', true],
    ['node.labels.disk==s*1', true],
    ['node.labels.disk==ss', false],
    ['node.labels.disk!=ssd*', false],
    ['node.labels.zone==a.', false],
    ['node.labels.disk==/ssd[12]/', true],
    ['node.labels.disk==/^sd/', false],
    ['node.labels.disk==/SSD/', false],
    ['node.labels.disk==/(?i)SSD/', true],
    ['node.labels.disk!=/ssd[34]/', true],
    ['node.hostname==/alpha-\\d/', true],
    ['node.ip==10.1.*', true],
  ];
  for (const [text, want] of cases) t.equal(isSatisfied(text), want, text);
});

t.test('parses soft constraints', async (t) => {
  t.match(parseConstraint('node.labels.zone==~b'), { isSoft: true, isEqual: true, value: 'b' });
  t.match(parseConstraint('node.labels.zone!=~b*'), { isSoft: true, isEqual: false });
  t.match(parseConstraint('node.labels.zone==b'), { isSoft: false });
});

t.test("rejects invalid constraints with Docker's messages", async (t) => {
  const cases: readonly (readonly [string, string])[] = [
    ['node.id', 'constraint expected one operator from ==, !='],
    ['node.id=a', "constraint expected one operator from ==, !=: did you mean 'node.id==a'?"],
    ['no-de$==a', "key 'no-de$' is invalid"],
    ['1a==a', "key '1a' is invalid"],
    ['==a', "key '' is invalid"],
    ['node.id==', "value '' is invalid"],
    ['node.id==a,b', "value 'a,b' is invalid"],
    ['node.id==/[/', "value '/[/' is invalid"],
    ['node.id==/(a)\\1/', "value '/(a)\\1/' is invalid"],
  ];
  for (const [text, want] of cases) t.equal(parseConstraint(text), want, text);
});

// A backtracking engine would need years for each of these, so the test would not end.
t.test('matches patterns without backtracking', async (t) => {
  const long = nodeOf('n', { labels: { long: 'a'.repeat(600) } });
  const cases: readonly (readonly [string, boolean])[] = [
    [`/${'(|)'.repeat(300)}x/`, false],
    [`/^${'(a|a)'.repeat(120)}x/`, false],
    ['/(a+)+b/', false],
    ['/^(a|aa)+$/', true],
    [`/${'a?'.repeat(100)}${'a'.repeat(100)}/`, true],
    [`${'*a'.repeat(60)}b`, false],
    [`${'*A'.repeat(60)}`, true],
  ];
  for (const [value, want] of cases) {
    const constraint = parseConstraint(`node.labels.long==${value}`);
    t.equal(typeof constraint !== 'string' && satisfies(long, constraint), want, value);
  }
});

t.test('compiles the constraints of a spec once, and limits their patterns', async (t) => {
  const texts = ['node.hostname==web*'];
  t.equal(parseConstraints(texts), parseConstraints(texts));
  const many = (value: string) => Array.from({ length: 500 }, () => `node.hostname!=${value}`);
  t.equal(checkPatternSize(many('abc')), undefined);
  for (const value of ['ab*', '/a/'])
    t.match(checkPatternSize(many(value)), /have 9000 characters, and the limit is 8192/);
});
