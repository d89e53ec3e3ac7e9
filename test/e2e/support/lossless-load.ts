import type { Test } from 'tap';
import { builtProgram } from '../../../src/base/io/package-root.ts';
import type { LoadOptions, LoadReport } from '../../chaos/programs/http-load.ts';
import { until } from '../../support/until.ts';
import type { TestLab } from './lab.ts';
import { EVENT_TIMEOUT_MS, start } from './process.ts';

/**
 * On a busy machine the tasks cannot keep up with a fixed rate. Without a limit, their accept queues outlast any drain
 * timeout, and the kernel resets the queued connections when a task closes its listener.
 */
const PENDING_MAX = 32;

/**
 * Starts an HTTP load on node1.
 *
 * @returns A function that stops the load, and asserts that no request has failed.
 */
export async function startLosslessLoad(
  t: Test,
  { lab }: TestLab,
  options: LoadOptions,
): Promise<() => Promise<void>> {
  const program = builtProgram('test/chaos/programs/http-load.js');
  const settings = JSON.stringify({ pendingMax: PENDING_MAX, ...options });
  // With autogroups (sched(7)), the client needs its own session to get as much CPU time as an agent.
  const load = start(t, lab.commandIn('node1', ['setsid', process.execPath, program, settings]));
  await until('the load has started', EVENT_TIMEOUT_MS, () => load.output() !== '');
  return async () => {
    const { stdout, stderr } = await load.stop();
    const report = JSON.parse(stdout || '{}') as LoadReport;
    const sent = report.new?.count ?? 0;
    t.ok(sent > 100, `${sent} requests on new connections: ${stderr}`);
    for (const [kind, { count, failed, failures }] of Object.entries(report))
      t.equal(failed, 0, `${kind}: ${failed} of ${count} requests failed: ${failures[0] ?? ''}`);
  };
}
