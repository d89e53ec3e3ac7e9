import { type Constraint, matchesAnyValue, parseConstraint } from '../../../model/constraint.ts';
import { type ContainerClaims, isWildcardHostIp, type PortClaim } from '../wire/claims.ts';
import { type ClassicContainer, type ClassicNode, findContainer } from './node.ts';

/** A new container requires this of its node. */
export interface Requirements extends ContainerClaims {
  readonly image: string;
  readonly constraints: readonly Constraint[];
  readonly affinities: readonly Constraint[];
  /** The container uses the host's network, so exposed ports are ports of the node. */
  readonly isOnHostNetwork: boolean;
  /** Containers that must be on the same node, with the option that names them: `--link=db:db`. */
  readonly dependencies: readonly { readonly ref: string; readonly text: string }[];
}

/** Filter names in `docker info`, in the order of their application. */
export const FILTERS = 'affinity, health, constraint, port, dependency';

const SHORT_ID_CHARS = 12;

type Nodes = readonly ClassicNode[];
type Outcome<Node = ClassicNode> = readonly Node[] | string;

/**
 * Selects the nodes that satisfy all requirements.
 *
 * @param isSoft Treat preferences (`==~`) as requirements.
 * @returns The classic Swarm's error message if no node is left.
 */
export function filterNodes<Node extends ClassicNode>(
  nodes: readonly Node[],
  requirements: Requirements,
  isSoft: boolean,
): Outcome<Node> {
  let left: Outcome = nodes;
  for (const step of [byAffinity, byHealth, byConstraint, byPort, byDependency])
    if (typeof left !== 'string') left = step(left, requirements, isSoft);
  return left as Outcome<Node>;
}

function byExpressions(
  nodes: Nodes,
  expressions: readonly Constraint[],
  isSoft: boolean,
  subjectsOf: (node: ClassicNode, key: string) => readonly string[],
): Outcome {
  let left = nodes;
  for (const one of expressions) {
    if (one.isSoft && !isSoft) continue;
    left = left.filter((node) => matchesAnyValue(one, subjectsOf(node, one.key)));
    if (left.length === 0) return `unable to find a node that satisfies ${expressionText(one)}`;
  }
  return left;
}

function byAffinity(nodes: Nodes, { affinities }: Requirements, isSoft: boolean) {
  return byExpressions(nodes, affinities, isSoft, (node, key) => {
    if (key === 'image') return node.images.flatMap(({ id, tags }) => [id, ...tags.flatMap(names)]);
    if (key === 'container')
      return node.containers.flatMap(({ id, names: own }) => [
        id,
        id.slice(0, SHORT_ID_CHARS),
        ...own,
        ...own.map((name) => `${node.name}/${name}`),
      ]);
    return node.containers.flatMap(({ labels }) =>
      Object.hasOwn(labels, key) ? [labels[key] ?? ''] : [],
    );
  });
}

/** `busybox:1` matches `busybox` too. A colon before a slash is a registry's port. */
function names(tag: string): readonly string[] {
  const at = tag.lastIndexOf(':');
  return at > tag.lastIndexOf('/') ? [tag, tag.slice(0, at)] : [tag];
}

function byHealth(nodes: Nodes): Outcome {
  const healthy = nodes.filter(({ problem, isActive }) => problem === undefined && isActive);
  if (healthy.length === 0) return 'No healthy node available in the cluster';
  const withEngine = healthy.filter(({ hasEngine }) => hasEngine);
  if (withEngine.length > 0) return withEngine;
  return 'no healthy node has a container engine: connect an agent to one (--engine-socket), or run commands on the hosts with docker service create … host';
}

function byConstraint(nodes: Nodes, { constraints }: Requirements, isSoft: boolean) {
  return byExpressions(nodes, constraints, isSoft, ({ id, name, labels }, key) => {
    if (key === 'node') return [id, name];
    return [Object.hasOwn(labels, key) ? (labels[key] ?? '') : ''];
  });
}

function byPort(nodes: Nodes, requirements: Requirements): Outcome {
  let left = nodes;
  for (const wanted of requirements.ports) {
    left = left.filter(({ containers }) => !containers.some((one) => publishes(one, wanted)));
    if (left.length > 0) continue;
    return requirements.isOnHostNetwork
      ? `unable to find a node with port ${wanted.port}/${wanted.protocol} available in the Host mode`
      : `unable to find a node with port ${wanted.port} available`;
  }
  return left;
}

function publishes({ ports }: ClassicContainer, wanted: PortClaim): boolean {
  return ports.some(
    ({ port, protocol, ip }) =>
      port === wanted.port &&
      protocol === wanted.protocol &&
      (ip === wanted.ip || isWildcardHostIp(ip) || isWildcardHostIp(wanted.ip)),
  );
}

function byDependency(nodes: Nodes, { dependencies }: Requirements): Outcome {
  const left = nodes.filter((node) =>
    dependencies.every(({ ref }) => findContainer([node], ref) !== undefined),
  );
  if (left.length > 0) return left;
  const texts = dependencies.map(({ text }) => text).join(' ');
  return `Unable to find a node fulfilling all dependencies: ${texts}`;
}

/**
 * Parses `storage==ssd`, `node!=/node[12]/` or `image==~busy*`. The grammar is that of service
 * constraints, the error messages are the classic Swarm's.
 */
export function parseExpression(text: string): Constraint | string {
  const parsed = parseConstraint(text);
  if (typeof parsed !== 'string') return parsed;
  if (!/==|!=/.test(text)) return 'One of operator ==, != is expected';
  return parsed.charAt(0).toUpperCase() + parsed.slice(1);
}

/** Formats an expression for error messages. Like the classic Swarm, it omits the `~` of a preference. */
export const expressionText = ({ key, isEqual, value }: Constraint): string =>
  `${key}${isEqual ? '==' : '!='}${value}`;
