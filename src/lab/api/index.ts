// The entry point of `shoal/lab`. Everything that it exports is a public interface.

import { compactHistory } from '../core/history.ts';
import { findAnomalies } from '../core/history-checker.ts';
import { historyArguments, parseArguments } from './arguments.ts';
import { PublicLab } from './public-lab.ts';
import {
  type HistoryOptions,
  type HistoryResult,
  type Lab,
  LabError,
  type LabOptions,
  type Operation,
} from './types.ts';

export * from './types.ts';

/** Starts a swarm in network namespaces of this machine. It is removed at the latest when this process or thread ends. */
export function startLab(options: LabOptions = {}): Promise<Lab> {
  return PublicLab.start(options);
}

/** Finds the anomalies in the writes and reads of a set. Needs no lab. Throws if the history cannot prove anything. */
export function checkHistory(
  operations: readonly Operation[],
  options: HistoryOptions = {},
): HistoryResult {
  const parsed = parseArguments(historyArguments, { operations, options });
  const { inconclusive, anomalies, finalPlaces } = findAnomalies(
    compactHistory(parsed.operations),
    parsed.options,
  );
  if (inconclusive === undefined) return { anomalies, finalPlaces };
  throw new LabError(
    'LAB_INVALID_ARGUMENT',
    `operations: ${inconclusive}: record a successful write, and end with a read on ${options.primary ?? 'each replica'}`,
  );
}
