import { buildOverview } from './overview.ts';
import { findProblems } from './problems.ts';
import type { FeatureProblems } from './rule.ts';

/** Returns the functions that apply the common rules together with those of the features. */
export const withFeatureRules = (features: readonly FeatureProblems[]) => ({
  findProblems: findProblems.bind(undefined, features),
  buildOverview: buildOverview.bind(undefined, features),
});

export type ProblemRules = ReturnType<typeof withFeatureRules>;
