import t from 'tap';
import {
  classifyError,
  isBlockedByConstraints,
  isInterruption,
  readCauses,
  readDataWait,
  withCauses,
} from '../../src/model/task-causes.ts';

t.test('only the writer of an error derives its causes from the text', async (t) => {
  for (const [error, causes] of [
    ['task: non-zero exit (1)', ['exit']],
    ['task: non-zero exit (137): out of memory', ['outOfMemory', 'exit']],
    ['no suitable node (insufficient resources on 2 nodes)', ['noNode', 'obstacle:resources']],
    ['Error response from daemon: No such image: a', ['imageNotFound']],
    ['something else', []],
  ] as const) {
    t.strictSame(classifyError(error), causes);
    t.strictSame(readCauses({ error }), []);
  }
});

t.test('typed causes outrank the text, whatever it says', async (t) => {
  t.strictSame(readCauses({ error: 'out of memory', causes: [] }), []);
  t.strictSame(readCauses({ error: 'reworded', causes: ['newer', 'notReady'] }), ['notReady']);
  t.strictSame(readCauses({ causes: ['notReady'] }), [], 'causes end with their error');
  t.ok(isInterruption({ error: 'reworded', causes: ['hostShutDown'] }));
  t.ok(isBlockedByConstraints({ error: 'reworded', causes: ['noNode', 'obstacle:constraints'] }));
  const causes = ['noNode', 'obstacle:share', 'obstacle:constraints'] as const;
  t.notOk(isBlockedByConstraints({ error: 'reworded', causes }));
  t.equal(readDataWait({ error: 'reworded', causes: ['dataNodeDown'] }), 'dataNodeDown');
});

t.test('an error is classified once, and its causes end with it', async (t) => {
  const before = { error: 'worded by another release', causes: ['notReady'] };
  t.strictSame(withCauses({ error: before.error }, before), before);
  t.strictSame(withCauses({ ...before, error: 'out of memory' }, before).causes, ['outOfMemory']);
  t.strictSame(withCauses({ causes: before.causes }, before), {});
});
