import type { AgentHooks, AgentParts } from '../../../agent/swarm/node-feature.ts';
import type { PartState } from '../../../faults/index.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';

/** A node's report and the swarm's facts are read from these parts of the agent. */
export interface ReportSources extends Pick<AgentParts, 'config' | 'node' | 'nodes' | 'engine'> {
  readonly hostRuntimeError: string | undefined;
  readonly limitProblems: readonly DetectedProblem[];
  readonly features: readonly Pick<AgentHooks, 'warnings'>[];
  /** The labels of the agent change with a reload. */
  labels(): Readonly<Record<string, string>>;
  /** The injector last reported these parts of faults, at this monotonic time. */
  faults?: { readonly parts: readonly PartState[]; readonly atMs: number };
}
