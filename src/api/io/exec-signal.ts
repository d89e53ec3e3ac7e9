import { readFile } from 'node:fs/promises';
import * as z from 'zod';
import { attempt } from '../../base/attempt.ts';
import { conflict } from '../wire/errors.ts';
import { read } from '../wire/fields.ts';
import { empty, plainRoute, type Route } from './call.ts';
import type { HostExecs } from './host-exec.ts';
import { optionalJson, type Upstream } from './upstream.ts';

const request = z.object({
  signal: z.enum(['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGTERM', 'SIGKILL', 'SIGUSR1', 'SIGUSR2']),
});
const runningExec = z.object({
  Running: z.literal(true),
  Pid: z.int().min(2),
  ContainerID: z.string().min(12),
});

/** Docker's API cannot send a signal to a command that it has started in a container. This route does, on its own node. */
export function execSignalRoute(
  host: HostExecs | undefined,
  engine: () => Upstream | undefined,
): Route {
  return plainRoute('POST', '/shoal/v1/exec/:id/signal', async (call) => {
    const id = call.param('id');
    const { signal } = read(request, await call.body());
    const pid = host?.has(id) ? host.runningPid(id) : await pidInContainer(engine(), id);
    // Like a terminal, this also reaches the children of a shell, unless the signal has a meaning for one program only.
    const isSent =
      pid !== undefined && ((!signal.includes('USR') && kill(-pid, signal)) || kill(pid, signal));
    if (!isSent) throw conflict('the command is not running, so it cannot receive a signal');
    return empty(204);
  });
}

async function pidInContainer(engine: Upstream | undefined, id: string) {
  const path = `/exec/${encodeURIComponent(id)}/json`;
  const exec = runningExec.safeParse(engine && (await optionalJson(engine, { path }))).data;
  if (exec === undefined) return undefined;
  // If the engine has another PID namespace, the number belongs to another process here.
  const cgroups = await readFile(`/proc/${exec.Pid}/cgroup`, 'utf8').catch(() => '');
  return cgroups.includes(exec.ContainerID) ? exec.Pid : undefined;
}

const kill = (pid: number, signal: NodeJS.Signals) => attempt(() => process.kill(pid, signal));
