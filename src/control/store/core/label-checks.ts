import { labelRefusal } from '../../../model/label-problems.ts';
import type { LabelScope } from '../../../model/labels.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import { invalid } from './refuse.ts';

/** @throws SwarmError `SWARM_INVALID` for a label without effect, unless `stored` has it already. */
export function checkLabels(scope: LabelScope, labels: Labels, stored?: Labels): void {
  const problem = labelRefusal(scope, labels, stored);
  if (problem !== undefined) throw invalid(problem);
}
