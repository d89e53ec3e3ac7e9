/** Starts and controls `disk-server.ts`. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { json, text } from 'node:stream/consumers';
import { errorMessage } from '../../base/error.ts';
import { builtProgram } from '../../base/io/package-root.ts';
import { toolFailed } from '../../cli/error.ts';
import type { DiskRequest, DiskServerPlan } from '../wire/disk-messages.ts';

/** Each mount occupies one thread of the server's pool. These are left for syncs. */
const SYNC_THREADS = 16;

/** The server also ends when this process does. @returns A function that ends it. @throws CliError */
export async function startDiskServer(plan: DiskServerPlan): Promise<() => Promise<unknown>> {
  const child = spawn(process.execPath, [builtProgram('disk-server.js'), JSON.stringify(plan)], {
    // Ctrl-C must not take the volumes from the tasks before the final read.
    detached: true,
    cwd: '/',
    env: { ...process.env, UV_THREADPOOL_SIZE: `${plan.mounts.length + SYNC_THREADS}` },
  });
  const errors = text(child.stderr);
  const closed = once(child, 'close');
  if (!(await Promise.race([once(child.stdout, 'data'), closed.then(() => false)])))
    throw toolFailed(
      'mount',
      `cannot prepare the disk faults (${(await errors).trim()}): run as root, on a machine with /dev/fuse ('modprobe fuse')`,
    );
  return () => {
    child.kill('SIGKILL');
    return closed;
  };
}

/** @throws CliError */
export async function askDiskServer(socket: string, request: DiskRequest) {
  try {
    return (await json(connect(socket).end(JSON.stringify(request)))) as Record<string, number>;
  } catch (error) {
    throw toolFailed(
      'disk-server',
      `the process that serves the lab's volumes has ended (${errorMessage(error)}): check for an out-of-memory kill, and run the scenario again`,
    );
  }
}
