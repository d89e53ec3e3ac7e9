import { readFile } from 'node:fs/promises';
import { setTimeout as delay } from 'node:timers/promises';
import { inspectJson } from '../wire/inspect-json.ts';
import { type EngineClient, EngineError, ignoreMissing, WORK_MS_MAX } from './engine-client.ts';

/** Time for the process of a new container to execute its program. */
const EXEC_POLLS_MAX = 20;
/** A process that is still the container runtime's own has this long: on a starved node it waits for a processor. */
const RUNTIME_POLLS_MAX = 1200;
const EXEC_POLL_MS = 50;
/** Matches the command line of runc or crun. Older ones execute `/proc/self/exe`. */
const CONTAINER_RUNTIME = /^(?:[^\0]{0,200}\/)?(?:runc|crun|exe)\0/;

/** A running sandbox: a container that only holds a network namespace. */
export interface Sandbox {
  readonly pid: number;
  /** Path of the network namespace. */
  readonly netns: string;
  /** The host name with its domain. */
  readonly hostname: string;
}

/**
 * Starts a sandbox; one that runs already is left as it is.
 *
 * @param token Argument on the sandbox's command line that identifies its process.
 * @throws EngineError
 */
export async function startSandbox(
  client: EngineClient,
  ref: string,
  token: string,
  signal?: AbortSignal,
): Promise<Sandbox> {
  const path = `/containers/${ref}/start`;
  await client.act({ method: 'POST', path, msMax: WORK_MS_MAX, ...(signal && { signal }) });
  const sandbox = await findSandbox(client, ref, token);
  if (sandbox !== undefined) return sandbox;
  throw new EngineError(
    0,
    'the network namespace of the sandbox is not visible on this host: the engine must run in the same PID namespace as the agent',
  );
}

/** @returns `undefined` if the sandbox does not run, or not in this process's PID namespace. */
export async function findSandbox(
  client: EngineClient,
  ref: string,
  token: string,
): Promise<Sandbox | undefined> {
  const inspected = await client
    .call(inspectJson, { path: `/containers/${ref}/json` })
    .catch(ignoreMissing);
  const pid = inspected?.State.Pid ?? 0;
  if (pid === 0) return undefined;
  const hostname = [inspected?.Config.Hostname, inspected?.Config.Domainname]
    .filter(Boolean)
    .join('.');
  for (let polls = 1; polls <= RUNTIME_POLLS_MAX; polls++) {
    const command = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '');
    if (command.split('\0').includes(token)) return { pid, netns: `/proc/${pid}/ns/net`, hostname };
    if (polls >= EXEC_POLLS_MAX && !CONTAINER_RUNTIME.test(command)) break;
    await delay(EXEC_POLL_MS);
  }
  return undefined;
}
