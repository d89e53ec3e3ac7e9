import t from 'tap';
import { NODE_KEYS, parseConstraint, satisfies } from '../../src/model/constraint.ts';
import { findConstraintMistake, placementWarnings } from '../../src/model/placement-mistakes.ts';
import { nodeOf } from '../control/orchestrate/objects.ts';

function isMet(text: string): boolean {
  const constraint = parseConstraint(text);
  if (typeof constraint === 'string') throw new Error(constraint);
  return satisfies(nodeOf('a', { labels: { site: 'x' } }), constraint);
}

t.test('a constraint that cannot work gets its likely spelling', async (t) => {
  for (const [text, likely] of [
    ['node.lables.site==x', 'node.labels.site==x'],
    ['node.label.Site != x', 'node.labels.Site!=x'],
    ['nodes.labels.com.example.zone==~a*', 'node.labels.com.example.zone==~a*'],
    ['labels.site==x', 'node.labels.site==x'],
    ['node.site==x', 'node.labels.site==x'],
    ['site==x', 'node.labels.site==x'],
    ['node.labels==x', 'node.labels.NAME==x'],
    ['engine.lables.os==x', 'engine.labels.os==x'],
    ['node.hostnmae==a', 'node.hostname==a'],
    ['node.name==a', 'node.hostname==a'],
    ['node.os==linux', 'node.platform.os==linux'],
    ['node.platform.architecture==arm64', 'node.platform.arch==arm64'],
    ['role==manger', 'node.role==manager'],
    ['node.role==manger', 'node.role==manager'],
    ['node.role==master', 'node.role==manager'],
    ['node.role!=wroker', 'node.role!=worker'],
    ['node.role==db*', undefined],
    ['node.platform.os==linx', 'node.platform.os==linux'],
    ['node.platform.arch==x86-64', 'node.platform.arch==x86_64'],
    ['node.ip!=10.0.0.256', undefined],
  ] as const) {
    const mistake = findConstraintMistake(text);
    t.strictSame([mistake?.likely, mistake?.isAlwaysMet], [likely, isMet(text)], text);
    if (likely) t.equal(findConstraintMistake(likely), undefined, likely);
  }
});

t.test('a constraint that some node could meet is no mistake', async (t) => {
  for (const text of [
    ...['node.labels.stie==x', 'Engine.Labels.a!=b', 'node==a', 'node.hostname==nowhere'],
    ...['NODE.ROLE == Manager', 'node.role==work*', 'node.role!=/^man/', 'node.ip==10.*'],
    ...['node.platform.os!=windows', 'node.platform.arch==armv7l', 'node.platform.arch==AMD64'],
    ...['node.ip==10.0.0.0/8', 'node.ip!=::1', 'not a constraint'],
  ])
    t.equal(findConstraintMistake(text), undefined, text);
  for (const key of NODE_KEYS) t.ok(isMet(`${key}==*`), `the scheduler knows ${key}`);
});

t.test('warnings name the effect, and are printable and few', async (t) => {
  t.strictSame(
    placementWarnings({
      constraints: ['node.lables.site==x', 'node.role!=manger', 'node.role==worker'],
      spreadOver: ['node.labels.zone', 'node.lables.\x1bzone', 'node.hostname'],
    }),
    [
      'the constraint node.lables.site==x can never match, because nodes have no attribute node.lables.site: did you mean node.labels.site==x?',
      'the constraint node.role!=manger excludes no node, because a role is manager or worker: did you mean node.role!=manager?',
      'the placement preference node.lables.?zone has no effect, because tasks are spread only by labels: did you mean node.labels.?zone?',
      'the placement preference node.hostname has no effect, because tasks are spread only by labels: name one as node.labels.NAME, or remove the preference',
    ],
  );
  const many = placementWarnings({ constraints: Array(100).fill('site==x') });
  t.strictSame([many.length, many.at(-1)], [9, 'further mistakes in the placement: 92']);
});
