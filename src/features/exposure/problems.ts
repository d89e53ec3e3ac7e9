import { type FeatureProblems, SWARM } from '../../health/problems/core/rule.ts';
import { isPlainWord, listWords } from '../../health/problems/core/words.ts';
import { defineProblems } from '../../model/problem-texts.ts';

declare module '../../health/problems/core/facts.ts' {
  interface Facts {
    /** The hostnames of removed nodes that had credentials which are still valid. */
    readonly exposedRemovals?: readonly string[] | undefined;
  }
}

const createProblem = defineProblems({
  credentials_exposed: (f: { names: readonly string[]; word: string }) => ({
    object: SWARM,
    text: `credentials that are still valid were on removed nodes: ${listWords(f.names)}`,
    remedy: `unless you control their disks, replace what 'shoal node exposure ${f.word}' lists`,
  }),
});

export const exposureProblems: FeatureProblems = {
  rules: {
    credentials_exposed({ exposedRemovals: names = [] }) {
      const [first] = names;
      if (first === undefined) return [];
      const word = names.length === 1 && isPlainWord(first) ? first : 'NODE';
      return [createProblem('credentials_exposed', { names, word })];
    },
  },
};
