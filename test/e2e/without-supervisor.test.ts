import { cpSync, existsSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS, run } from './support/process.ts';

const REMEDY = /the task supervisor has not been built.*: install g\+\+, and run 'npm run build'/;

t.test('a checkout that was built without a compiler', { skip: skipUnless('lab') }, async (t) => {
  const copy = scratch(t);
  for (const name of ['package.json', 'dist'])
    cpSync(join(packageRoot(), name), join(copy, name), { recursive: true });
  symlinkSync(join(packageRoot(), 'node_modules'), join(copy, 'node_modules'));
  const command = [process.execPath, join(copy, 'dist/main.js')];

  const refused = await run([...command, 'lab', 'up', '--dir', join(copy, 'lab')]);
  t.equal(refused.code, 1);
  t.match(refused.stderr, REMEDY);
  t.notOk(existsSync(join(copy, 'lab')), 'no lab is made');

  const lab = await TestLab.up(t, { nodes: 1 });
  const shoal = async (line: string) => (await lab.shoal('node1', ...line.split(' '))).stdout;
  await shoal('service create --name old host sleep 600');
  const before = await shoal('service ps -q old');
  const task = await lab.call('node1', 'GET', `/tasks/${before.trim()}`);
  const pid = /"PID":(\d+)/.exec(JSON.stringify(task))?.[1];
  await lab.lab.stopAgent('node1', 'SIGTERM');
  await lab.lab.startAgent('node1', { command });

  const isReported = async () => REMEDY.test(await shoal('status --json'));
  await until('the status names the remedy', EVENT_TIMEOUT_MS, isReported);
  await shoal('service create --detach --name new host sleep 600');
  await until('a new task waits', EVENT_TIMEOUT_MS, async () =>
    /no suitable node/.test(await shoal('service ps --no-trunc new')),
  );
  t.equal(await shoal('service ps -q old'), before, 'the running task is not replaced');
  t.ok(existsSync(`/proc/${pid}/ns/net`));
  await shoal('service rm old');
  await until('it can be stopped', EVENT_TIMEOUT_MS, () => !existsSync(`/proc/${pid}/ns/net`));
});
