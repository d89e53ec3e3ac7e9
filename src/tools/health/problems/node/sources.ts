import type { AgentConfig } from '../../../../agent/host/config.js';
import type { Engine } from '../../../../agent/host/engine.js';
import type { AgentHooks } from '../../../../agent/swarm/node-feature.js';
import type { OwnNode } from '../../../../agent/swarm/swarm-view.js';
import type { SwarmNodes } from '../../../../api/index.js';
import type { DetectedProblem } from '../../../../model/problem-codes.js';
import type { PartState } from '../../../faults/index.js';

/** A node's report and the swarm's facts are read from these parts of the agent. */
export interface ReportSources {
  readonly config: AgentConfig;
  readonly node: OwnNode;
  readonly nodes: SwarmNodes;
  readonly engine: Engine | undefined;
  readonly hostRuntimeError: string | undefined;
  readonly limitProblems: readonly DetectedProblem[];
  readonly features: readonly Pick<AgentHooks, 'warnings'>[];
  /** The labels of the agent change with a reload. */
  labels(): Readonly<Record<string, string>>;
  /** The injector last reported these parts of faults, at this monotonic time. */
  faults?: { readonly parts: readonly PartState[]; readonly atMs: number };
}
