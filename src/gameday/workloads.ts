/** The background activities of a run: requests, the user's commands, and writes to Shoal's own store. */

import type { Check } from '../faults/watch/healing.ts';
import { CommandLoad, type CommandLoadOptions } from './commands/command-load.ts';
import type { CommandContext } from './commands/retry.ts';
import { placeholdersOf } from './commands/spec.ts';
import type { SuppliedVariables } from './commands/variables.ts';
import type { RequestSample } from './core/recording.ts';
import type { LoadSpec } from './load-spec.ts';
import { type RequestTarget, sendAtRate, sendRequest } from './requests.ts';
import { joined, messageOf, type RunState, runFailure } from './run-state.ts';
import type { GamedayService } from './service.ts';

const REQUESTS_MAX = 2_000_000;
const CONTROL_WRITES_PER_SECOND = 1;
/** While a command load fails, its variables are evaluated at this interval, so that it follows a failover. */
const REEVALUATE_MS = 2_000;

export interface Workload {
  /** Whether it must already run during the warm-up, because its health check only observes it. */
  readonly needsWarmUp?: boolean;
  /** @returns A function that stops it. */
  start(): () => Promise<unknown>;
  /** Returns a check that passes once the workload has succeeded after this call. */
  healthCheck(): Check;
}

async function sample(
  state: RunState,
  samples: RequestSample[],
  node: string,
  attempt: () => Promise<string | undefined>,
) {
  const [atMs, isMeasured] = [state.now(), state.hasStarted];
  const error = await attempt();
  if (isMeasured) samples.push({ atMs, tookMs: state.now() - atMs, node, error });
  return error;
}

export function httpWorkload(
  state: RunState,
  load: LoadSpec,
  targets: readonly RequestTarget[],
  isBuiltIn: boolean,
): Workload {
  const probe = async ({ url }: RequestTarget) => {
    const error = await sendRequest(url, load);
    if (!error) return undefined;
    // The user has not chosen the test service's port, and so has not opened it either.
    const hint = `: if that node has a firewall, open ${new URL(url).port}/tcp for the test service`;
    return `${url} fails (${error})${isBuiltIn && !state.hasStarted ? hint : ''}`;
  };
  return {
    start: () =>
      sendAtRate(load.rate, (index) => {
        if (index > REQUESTS_MAX)
          state.abort(`more than ${REQUESTS_MAX} requests: lower load.rate`);
        const { node, url } = targets[index % targets.length] as RequestTarget;
        return sample(state, state.recording.requests, node, () => sendRequest(url, load));
      }),
    healthCheck: () => ({
      slow: 'a request is slow',
      run: async () => (await Promise.all(targets.map(probe))).find(Boolean),
    }),
  };
}

/** These writes also renew the service's lease, so they start first, and continue unrecorded beside the application's. */
export function controlPlaneWorkload(
  state: RunState,
  service: GamedayService,
  isRecorded: boolean,
): Workload {
  const { writes, changes } = state.recording;
  const shared = joined(() =>
    service.write().then((lost) => {
      for (let i = 0; isRecorded && state.hasStarted && i < lost; i++)
        changes.push({
          atMs: state.now(),
          kind: 'writes.lost',
          text: 'an acknowledged write is missing',
        });
      return undefined;
    }, messageOf),
  );
  // Each second of a write that hangs counts as one.
  const write = isRecorded ? () => sample(state, writes, '', shared) : shared;
  return {
    start: () => sendAtRate(CONTROL_WRITES_PER_SECOND, write),
    healthCheck: () => ({
      slow: 'a control-plane write is slow',
      run: () => write().then((error) => error && `a control-plane write fails (${error})`),
    }),
  };
}

/** @throws CliError if a variable of the command gets no value. */
export async function commandWorkload(
  name: 'load' | 'write',
  context: CommandContext,
  variables: SuppliedVariables,
  options: Omit<CommandLoadOptions, 'variables'>,
): Promise<Workload> {
  const { state } = context;
  const names = placeholdersOf(options.command);
  await variables.refresh(names);
  const load = new CommandLoad(context, { ...options, variables: variables.values });
  return {
    needsWarmUp: true,
    start: () => load.start(),
    healthCheck() {
      load.requireSuccess();
      let evaluatedMs = state.now();
      const run = async () => {
        if (load.problem !== undefined && state.now() - evaluatedMs > REEVALUATE_MS) {
          if (load.startFailure)
            throw runFailure(`the ${name} command cannot run ${load.startFailure}`);
          await variables.refresh(names);
          evaluatedMs = state.now();
        }
        return load.problem && `no ${name} command has succeeded (${load.problem})`;
      };
      return { slow: `a variable of the ${name} command is slow`, run };
    },
  };
}
