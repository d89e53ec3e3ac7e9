import type * as z from 'zod';
import { connectUnix } from '../../../agent/host/engine.ts';
import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import {
  API_VERSION_COMMON,
  requestJson,
  requestOperation,
  type Upstream,
} from '../../../api/index.ts';
import { errorMessage } from '../../../base/error.ts';
import { OperationError, type OperationOutcome } from '../../../model/operation-outcome.ts';

/** This agent's own API, which serves both runtimes. */
export const ownApi = ({ config }: Pick<AgentParts, 'config'>): Upstream => ({
  name: 'the agent',
  prefix: '',
  headers: {},
  apiVersion: API_VERSION_COMMON,
  connect: (signal) => connectUnix(config.socket, signal),
});

/** Posts to Docker's API, and returns the id of the created object, if any. */
export async function post(upstream: Upstream, path: string, json?: object): Promise<string> {
  const response = await requestJson(upstream, { method: 'POST', path, json, timeoutMs: 120_000 });
  const { Id = '', message } = (response.json ?? {}) as { Id?: string; message?: string };
  if (response.status >= 400)
    throw new Error(message ?? `${upstream.name} responded with status ${response.status}`);
  return Id;
}

/** Calls a `longOperation` route on any node. The node cancels its work when the connection closes. */
export async function callNode<Result>(
  agent: Pick<AgentParts, 'config' | 'nodes'>,
  nodeId: string,
  path: string,
  json: object,
  schema: z.ZodType<Result>,
  signal: AbortSignal,
): Promise<Result> {
  const { hostname = nodeId, isSelf } = agent.nodes.list().find(({ id }) => id === nodeId) ?? {};
  let outcome: OperationOutcome<unknown>;
  try {
    const upstream = isSelf ? ownApi(agent) : agent.nodes.upstream(nodeId);
    outcome = await requestOperation(upstream, { path, json }, signal);
  } catch (error) {
    signal.throwIfAborted();
    throw new Error(
      `the connection to node ${hostname} failed (${errorMessage(error)}): check its agent`,
    );
  }
  const { result, error, code } = outcome;
  const parsed = schema.safeParse(result);
  if (error === undefined && parsed.success) return parsed.data;
  throw new OperationError(`on ${hostname}: ${error ?? 'the response is malformed'}`, code);
}
