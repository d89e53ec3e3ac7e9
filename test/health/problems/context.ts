import type { RuleContext } from '../../../src/health/problems/core/rule.ts';
import { makeFacts } from './facts.ts';

/** Returns the context for testing one rule alone. @param nodes The keys are the numbers of the nodes to change. */
export function makeContext(
  more: Partial<RuleContext> = {},
  nodes: Parameters<typeof makeFacts>[0] = {},
): RuleContext {
  const facts = makeFacts(nodes);
  return {
    ...facts,
    nodeById: new Map(facts.nodes.map((node) => [node.id, node])),
    offlineSites: [],
    isPublic: false,
    quote: (error) => error,
    dependenciesOf: () => [],
    findCause: () => undefined,
    ...more,
  };
}
