import pMap from 'p-map';

const NODE_CONCURRENCY = 64;

/** Why a node gave no answer. The turn of a `late` node came after the time limit. */
export type NoAnswer = 'down' | 'metered' | 'late' | 'silent';

interface AskedNode {
  readonly id: string;
  readonly state?: string;
  readonly isMetered?: boolean;
}

interface AskRules {
  /** The id of the local node, which is never skipped. */
  readonly self?: string | undefined;
  readonly skipsDown?: boolean;
  readonly skipsMetered?: boolean;
  /** Nodes whose turn has not come within this time are skipped. */
  readonly withinMs?: number;
}

type Outcome<Node, Answer> = { readonly node: Node; readonly answer: Answer };

/** Asks many nodes, a bounded number at a time. @returns The nodes in the given order, each with its answer. */
export function askNodes<Node extends AskedNode, Answer>(
  nodes: readonly Node[],
  ask: (node: Node) => Promise<Answer>,
): Promise<Outcome<Node, Answer>[]>;
export function askNodes<Node extends AskedNode, Answer>(
  nodes: readonly Node[],
  ask: (node: Node) => Promise<Answer>,
  rules: AskRules,
): Promise<Outcome<Node, Answer | NoAnswer>[]>;
export async function askNodes<Node extends AskedNode>(
  nodes: readonly Node[],
  ask: (node: Node) => Promise<unknown>,
  { self, skipsDown, skipsMetered, withinMs = Infinity }: AskRules = {},
) {
  const deadlineMs = performance.now() + withinMs;
  const findSkip = ({ id, state, isMetered }: Node): NoAnswer | undefined => {
    if (id === self) return undefined;
    if (skipsDown && state === 'down') return 'down';
    if (skipsMetered && isMetered) return 'metered';
    return performance.now() > deadlineMs ? 'late' : undefined;
  };
  // Nodes that are down come last, because each may take the time limit of a request.
  const inTurn = [...nodes.entries()].sort(
    ([, a], [, b]) => Number(a.state === 'down') - Number(b.state === 'down'),
  );
  const outcomes: Outcome<Node, unknown>[] = [];
  await pMap(
    inTurn,
    async ([at, node]) => {
      outcomes[at] = { node, answer: findSkip(node) ?? (await ask(node)) };
    },
    { concurrency: NODE_CONCURRENCY },
  );
  return outcomes;
}
