import { randomInt } from 'node:crypto';
import type * as z from 'zod';
import { compareNames } from '../../../base/compare-names.ts';
import type { AgentClient } from '../../../cli/client/agent-client.ts';
import { CliError, refusedWith } from '../../../cli/error.ts';
import { findNode } from '../../../cli/node-reference.ts';

export const STEP_MS_MAX = 30_000;

export type SwarmMember = Pick<
  Awaited<ReturnType<typeof fetchNodes>>[number],
  'id' | 'hostname' | 'role' | 'state' | 'isMetered' | 'isSelf'
>;

export const newRun = () => randomInt(1, 2 ** 32);

export async function fetchNodes(client: AgentClient) {
  const nodes = await client.call('GET', '/shoal/v1/nodes');
  return nodes.sort((a, b) => compareNames(a.hostname, b.hostname));
}

/** Only managers may call other nodes. */
export const isManager = (nodes: readonly SwarmMember[]) =>
  nodes.some(({ isSelf, role }) => isSelf && role === 'manager');

/** @param list The value of `--nodes`. */
export function selectProbedNodes(nodes: SwarmMember[], list: string | undefined): SwarmMember[] {
  if (list === undefined) return nodes;
  return [...new Set(list.split(',').map((name) => findNode(nodes, name.trim())))];
}

/** Performs a step on a node, by default on this one. @throws CliError */
export async function perform<Answer>(
  client: AgentClient,
  node: SwarmMember | undefined,
  step: string,
  body: object,
  schema: z.ZodType<Answer>,
): Promise<Answer> {
  const at = node === undefined ? '' : `nodes/${node.id}/`;
  const answer = await client.call('POST', `/shoal/v1/${at}diagnose/${step}`, body);
  const { data, error } = schema.safeParse(answer);
  if (error === undefined) return data;
  throw refusedWith(
    502,
    "the agent's response is malformed: use the same version of shoal on all nodes",
  );
}

/** Runs `work` for all nodes at once. @returns The errors of those that failed. */
export async function onEach<Node>(
  nodes: readonly Node[],
  work: (node: Node) => Promise<unknown>,
): Promise<Map<Node, CliError>> {
  const errors = new Map<Node, CliError>();
  const attempts = nodes.map((node) =>
    work(node).catch((error) => {
      if (!(error instanceof CliError)) throw error;
      errors.set(node, error);
    }),
  );
  await Promise.all(attempts);
  return errors;
}
