import { setTimeout as delay } from 'node:timers/promises';
import { AgentClient } from '../../cli/client/agent-client.ts';
import { ignoreCliError } from '../../cli/error.ts';

const LIST_INTERVAL_MS = 1_000;
/** The default of Docker and podman. */
const CHECK_INTERVAL_MS_DEFAULT = 30_000;
const REQUEST_TIMEOUT_MS = 600_000;

interface Inspected {
  readonly Config?: { readonly Healthcheck?: { Test?: readonly string[]; Interval?: number } };
}

/**
 * Runs the health checks of podman's containers until `signal` aborts. podman leaves their scheduling to systemd timers,
 * and a lab node has no systemd, so a task with a health check would otherwise never become ready.
 */
export async function runHealthChecks(socket: string, signal: AbortSignal): Promise<void> {
  const client = new AgentClient(socket, REQUEST_TIMEOUT_MS);
  const get = (path: string): Promise<unknown> => client.call('GET', path).catch(ignoreCliError);
  const pause = (ms: number) => delay(ms, undefined, { ref: false });
  const watched = new Map<string, symbol>();

  async function watch(id: string): Promise<void> {
    const token = Symbol(id);
    watched.set(id, token);
    const container = (await get(`/containers/${id}/json`)) as Inspected | undefined;
    if (container === undefined) watched.delete(id);
    const { Test: test, Interval: intervalNs = 0 } = container?.Config?.Healthcheck ?? {};
    while ((test?.[0] ?? 'NONE') !== 'NONE' && watched.get(id) === token && !signal.aborted) {
      await get(`/v4.0.0/libpod/containers/${id}/healthcheck`);
      await pause(intervalNs / 1e6 || CHECK_INTERVAL_MS_DEFAULT);
    }
  }

  for (; !signal.aborted; await pause(LIST_INTERVAL_MS)) {
    // Docker's form of this list makes podman inspect every container.
    const listed = (await get('/v4.0.0/libpod/containers/json')) as { Id: string }[] | undefined;
    const running = new Set(listed?.map(({ Id }) => Id));
    for (const id of watched.keys()) if (!running.has(id)) watched.delete(id);
    for (const id of running) if (!watched.has(id)) void watch(id);
  }
}
