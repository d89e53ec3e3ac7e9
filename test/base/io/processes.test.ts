import { spawn } from 'node:child_process';
import { once } from 'node:events';
import t from 'tap';
import {
  commandLineOf,
  listNamespaceMembers,
  listThreads,
  parentPid,
  withDescendants,
} from '../../../src/base/io/processes.ts';

t.test('a process is found while it runs, and reads as empty afterwards', async (t) => {
  const child = spawn('sh', ['-c', "sh -c 'echo $$; read line'; true"]);
  t.teardown(() => child.stdin.destroy());
  const pid = Number((await once(child.stdout, 'data'))[0]);
  const read = () => [parentPid(pid), listThreads(pid), commandLineOf(pid)[1]];
  t.strictSame(read(), [child.pid, [pid], '-c']);
  t.strictSame([...withDescendants([child.pid!])], [child.pid, pid]);
  t.ok(listNamespaceMembers(pid, 'pid').includes(process.pid));

  child.stdin.end();
  await once(child, 'exit');
  t.strictSame(read(), [0, [], undefined]);
  t.strictSame(listNamespaceMembers(pid, 'pid'), []);
});
