/**
 * A start fault is why a node cannot start tasks, such as a read-only disk or a frozen engine (ADR 120). The node
 * reports it in its description, and withdraws it when it ends. Running tasks are not affected.
 */
import { hasRuntime } from './host-image.ts';
import type { NodeDescription, NodeObject } from './swarm-model.ts';

export type StartFault = NonNullable<NodeDescription['startFaults']>[number];
type RuntimeKind = NonNullable<StartFault['runtime']>;
type Described = Pick<NodeObject, 'description'>;

/** Without a runtime, returns only a fault that affects all tasks. */
export const findFaultAmong = (
  faults: readonly StartFault[] | undefined,
  runtime?: RuntimeKind,
): StartFault | undefined =>
  faults?.find((fault) => fault.runtime === undefined || fault.runtime === runtime);

export const findStartFault = ({ description }: Described, runtime?: RuntimeKind) =>
  findFaultAmong(description.startFaults, runtime);

export const canStartTasks = (node: Described, runtime: RuntimeKind): boolean =>
  hasRuntime(node, runtime) && findStartFault(node, runtime) === undefined;
