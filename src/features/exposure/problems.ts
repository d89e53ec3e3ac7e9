import { defineProblems } from '../../model/problem-texts.js';
import { type FeatureProblems, SWARM } from '../../tools/health/problems/core/rule.js';
import { isPlainWord, listWords } from '../../tools/health/problems/core/words.js';

declare module '../../tools/health/problems/core/facts.js' {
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
