import t from 'tap';
import { NAMESPACE_LABEL } from '../../../../src/model/service-model.ts';
import { SeededStore } from './seeded-store.ts';

const inStack = (stack: string, more = {}) => ({ labels: { [NAMESPACE_LABEL]: stack, ...more } });

t.test("the index of a stack's rows follows their labels", async (t) => {
  const store = new SeededStore();
  const membersOf = (stack: string) => [...store.state.membersOf('service', stack)].sort();
  for (const name of ['db', 'web']) store.service(name, inStack('shop'));
  store.service('loose');
  store.do(store.updateOf('web', inStack('blog')));
  t.strictSame([membersOf('shop'), membersOf('blog')], [['db'], ['web']]);
  store.put('task', 't', { ...store.task('t'), serviceLabels: inStack('shop').labels });
  t.strictSame([...store.state.membersOf('task', 'shop')], ['t']);
  const chars = ['shop', 'blog'].map((name) => store.row('stack', name).chars);
  store.state.replace(store.state.snapshot());
  t.equal(store.state.releaseChars, (chars[0] ?? 0) + (chars[1] ?? 0), 'also after a restore');
  t.strictSame(membersOf('shop'), ['db']);
});

t.test("updating a stack's service scans no table of services or stacks", async (t) => {
  const store = new SeededStore();
  store.service('web', inStack('shop'));
  store.nowMs += 60_000;
  const rows = t.capture(store.state, 'rows', store.state.rows);
  store.do(store.updateOf('web', inStack('shop', { release: '2' })));
  t.equal(store.row('stack', 'shop').releases.length, 2);
  t.strictSame(
    rows().filter(({ args }) => args[0] === 'service' || args[0] === 'stack'),
    [],
  );
});
