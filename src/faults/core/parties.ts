/** Resolves the names that users write in a fault to the services, replicas and attachments of the swarm. */
import { nearestWord } from '../../base/nearest-word.ts';
import { invalidFault } from '../wire/invalid.ts';
import { formatTerm, nameOf, readTerms, type Term } from '../wire/sides.ts';
import type { ParsedFault } from '../wire/syntax.ts';
import type { Names } from './matching.ts';

/** A service, replica, attachment or container, as the managers know it. */
export interface Party {
  readonly names: Names;
  readonly networkIds: readonly string[];
  /** The nodes on which it runs. */
  readonly nodeIds: readonly string[];
  /** Only for a replica: its task id, container name, hostname and addresses. */
  readonly aliases?: readonly string[];
  /** It uses the host's network, so it has no interface of its own. */
  readonly isOnHost?: boolean;
}

/** `task:db.2`, which stays the same when the task is replaced. */
export const replicaNameOf = ({ names }: Party): string | undefined =>
  names.find((name) => name.startsWith('task:'));

/**
 * Returns the fault with the full names of its services and replicas.
 *
 * @param stack Its services can be named without its prefix.
 * @throws SwarmError SWARM_INVALID
 */
export function resolveNames(
  parsed: ParsedFault,
  parties: readonly Party[],
  stack?: string,
): ParsedFault {
  const { between } = parsed;
  if (between === undefined) return parsed;
  const known = new Set(parties.flatMap(({ names }) => names));
  const resolve = (term: Term): Term => {
    if (term.kind === 'port') return term;
    if (term.kind === 'address') {
      if (findReplicas(term.value, parties).length === 0) return term;
      throw invalidFault(
        `${term.value} is not an external address, but the name of a task: write task:${term.value}`,
      );
    }
    const values = stack === undefined ? [term.value] : [`${stack}_${term.value}`, term.value];
    for (const value of values)
      if (known.has(nameOf({ ...term, value }))) return { ...term, value };
    const replicas = values
      .map((value) => findReplicas(value, parties))
      .find(({ length }) => length > 0);
    const [replica, second] = (term.kind !== 'stack' && replicas) || [];
    if (replica === undefined) throw invalidFault(explainUnknown(term, [...known]));
    if (second !== undefined)
      throw invalidFault(
        `'${term.value}' matches ${replicas?.length} replicas: name one, such as ${replica}, or all with service:NAME`,
      );
    return { ...term, kind: 'task', value: replica.slice('task:'.length) };
  };
  const sides = between.sides.map((side) => readTerms(side).map(resolve).map(formatTerm));
  return { ...parsed, between: { ...between, sides } };
}

function findReplicas(value: string, parties: readonly Party[]): string[] {
  const found = parties.filter(
    ({ names, aliases }) =>
      aliases?.includes(value) ||
      names.includes(`task:${value}`) ||
      names[0] === `service:${value}`,
  );
  return [...new Set(found.flatMap((party) => replicaNameOf(party) ?? []))];
}

const LISTINGS: Partial<Record<Term['kind'], string>> = {
  service: 'docker service ls',
  stack: 'docker stack ls',
  task: 'docker service ps SERVICE',
};

function explainUnknown({ kind, value }: Term, known: Names): string {
  const ofKind = known.flatMap((one) =>
    one.startsWith(`${kind}:`) ? one.slice(kind.length + 1) : [],
  );
  const first = ofKind.find(
    (one) => value.startsWith(`${one}-`) && ofKind.includes(value.slice(one.length + 1)),
  );
  const nearest = first
    ? `${first}-${kind}:${value.slice(first.length + 1)}`
    : (ofKind.find((one) => one.endsWith(`_${value}`)) ?? nearestWord(value, ofKind));
  const list = LISTINGS[kind] ?? 'docker network inspect';
  return `unknown ${kind} '${value}': ${nearest ? `did you mean ${kind}:${nearest}?` : `see '${list}'`}`;
}
