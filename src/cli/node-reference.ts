import { suggestName } from './client/advice.ts';
import { usage } from './error.ts';

/**
 * @param reference A host name, an id or its start.
 * @throws CliError CLI_USAGE
 */
export function findNode<Node extends { readonly id: string; readonly hostname: string }>(
  nodes: readonly Node[],
  reference: string,
  kind = 'node',
): Node {
  const named = nodes.filter(({ hostname }) => hostname === reference);
  const [node, other] =
    named.length > 0 ? named : nodes.filter(({ id }) => id.startsWith(reference));
  if (node === undefined || reference === '') {
    const names = nodes.map(({ hostname }) => hostname);
    throw usage(`${kind} '${reference}' not found: ${suggestName('node', reference, names)}`);
  }
  if (other !== undefined) throw usage(`'${reference}' matches several nodes: give an id`);
  return node;
}
