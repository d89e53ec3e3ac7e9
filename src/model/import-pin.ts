import { parseConstraint } from './constraint.ts';

/** Service label whose value is the constraint by which `shoal import` keeps a service on the node that has its data. */
export const IMPORT_CONSTRAINT_LABEL = 'shoal.import.constraint';
/** An imported service has this label until its cutover. It holds what the cutover restores, as JSON. */
export const IMPORT_PENDING_LABEL = 'com.docker.shoal.import';
/** Marks the requests of a cutover, which alone may start such a service. */
export const CUTOVER_HEADER = 'shoal-cutover';
/** Stops a global service, which has no number of replicas. */
export const NO_NODE = 'node.id==stopped-by-shoal-import';

/** What decides about the import's constraint in a service spec. */
export interface Placed {
  readonly labels: Readonly<Record<string, string>>;
  readonly constraints: readonly string[];
}

/**
 * The import's constraint, if an update would lose it by accident. An update drops it on purpose if it names a node
 * itself or sets the label to an empty value.
 */
export function lostImportConstraint(before: Placed, after: Placed): string | undefined {
  const constraint = before.labels[IMPORT_CONSTRAINT_LABEL];
  if (constraint === undefined || !before.constraints.includes(constraint)) return undefined;
  const isIntended =
    after.labels[IMPORT_CONSTRAINT_LABEL] === '' || after.constraints.some(namesNode);
  return isIntended || after.constraints.includes(constraint) ? undefined : constraint;
}

function namesNode(text: string): boolean {
  const constraint = parseConstraint(text);
  if (typeof constraint === 'string') return false;
  const { key, isEqual, isSoft, pattern } = constraint;
  return /^node(\.id|\.hostname)?$/i.test(key) && isEqual && !isSoft && pattern === undefined;
}
