import { setMaxListeners } from 'node:events';
import { ScopedAbortController } from '../../base/io/abort-with.ts';
import { AgentClient, isAgentUnreachable } from '../../cli/client/agent-client.ts';
import { CliError } from '../../cli/error.ts';
import type { TemporaryNode } from './temporary-lab.ts';

const TIMEOUT_MS = 20_000;

/**
 * Sends a read to several nodes and returns the first success, because a fault may have frozen or stopped any of them.
 * If all fail, a refusal takes precedence over an unreachable agent.
 */
export async function firstResponse<Result>(
  nodes: readonly TemporaryNode[],
  signal: AbortSignal,
  read: (client: AgentClient) => Promise<Result>,
): Promise<{ socket: string; result: Result }> {
  using settled = new ScopedAbortController();
  const either = AbortSignal.any([signal, settled.signal]);
  setMaxListeners(0, either);
  try {
    return await Promise.any(
      nodes.map(async ({ socket }) => ({
        socket,
        result: await read(new AgentClient(socket, TIMEOUT_MS, either)),
      })),
    );
  } catch (failure) {
    const { errors } = failure as AggregateError;
    const names = nodes.map(({ name }) => name).join(', ');
    throw (
      errors.find((error) => !isAgentUnreachable(error)) ??
      new CliError(
        { code: 'LAB_STATE' },
        `no response from ${names}: heal the lab's partitions and faults first, or start it with more managers`,
        { cause: failure },
      )
    );
  }
}
