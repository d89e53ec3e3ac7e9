import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import t from 'tap';
import { usageOfProcesses } from '../../../src/runtime/host/io/process.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const skip = skipUnless('root');

t.test('a task without a control group is measured through its processes', { skip }, async (t) => {
  // The subshell has ended when the line is printed, so its time counts only through its parent.
  const script = '(i=0; while [ $i -lt 50000 ]; do i=$((i+1)); done); echo ready; read line';
  const child = spawn('unshare', ['--pid', '--fork', '--kill-child', 'sh', '-c', script]);
  t.teardown(() => child.kill('SIGKILL'));
  await once(child.stdout, 'data');
  const first = Number(readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8'));
  const { cpuNs = 0n, memoryBytes = 0 } = usageOfProcesses(first);
  t.ok(cpuNs >= 10_000_000n && cpuNs < 5_000_000_000n, `processor time: ${cpuNs} ns`);
  t.ok(memoryBytes > 100_000 && memoryBytes < 20e6, `memory of one shell: ${memoryBytes} bytes`);
});
