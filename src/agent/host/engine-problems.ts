import type { DetectedProblem } from '../../model/problem-codes.ts';
import { createProblem } from '../../model/problem-texts.ts';

export interface EngineFacts {
  readonly socketPath: string | undefined;
  readonly isUnreachable: boolean;
  readonly apiVersion: string;
  readonly isTooOld: boolean;
}

/** A host on which no engine was found has no fault: it runs only `host` tasks. */
export function findEngineFault(engine: EngineFacts): DetectedProblem | undefined {
  const { socketPath, isUnreachable, apiVersion, isTooOld } = engine;
  if (socketPath === undefined) return undefined;
  if (isUnreachable) return createProblem('engine_missing/away', { socketPath });
  return isTooOld ? createProblem('engine_old', { apiVersion }) : undefined;
}

export const noteMissingEngine = ({ socketPath }: EngineFacts): DetectedProblem[] =>
  socketPath === undefined ? [createProblem('engine_missing/none')] : [];
