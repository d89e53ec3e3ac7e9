/**
 * The tests by which a change finds the objects that it may affect. They get what Docker's API returns, because the
 * managers still run the old release. A test may name too many objects, but must miss none.
 */

import { isBuiltImage } from '../../model/images.ts';
import { IMAGE_LABEL, type Mount, type ServiceSpec } from '../../model/service-model.ts';
import type { Labels } from '../../model/swarm-model.ts';
import { resolveUpdate } from '../../model/update-config.ts';

export interface NodeFacts {
  readonly name: string;
  /** The version that it reports. */
  readonly version: string;
}

export interface SwarmObjects {
  readonly labels: Labels;
  readonly services: readonly ServiceSpec[];
  readonly nodes: readonly NodeFacts[];
}

/** Returns the names of the objects that may be affected. */
export type FindAffected = (swarm: SwarmObjects) => string[];

export const services =
  (affects: (spec: ServiceSpec, swarm: SwarmObjects) => boolean): FindAffected =>
  (swarm) =>
    swarm.services.filter((spec) => affects(spec, swarm)).map(({ name }) => name);

export const nodes =
  (affects: (node: NodeFacts) => boolean): FindAffected =>
  (swarm) =>
    swarm.nodes.filter(affects).map(({ name }) => name);

export const isInStack = ({ labels }: ServiceSpec): boolean => IMAGE_LABEL in labels;

export const hasMount = ({ task }: ServiceSpec, matches: (mount: Mount) => boolean): boolean =>
  (task.container.mounts ?? []).some(matches);

export const hasHostPort = ({ endpoint }: ServiceSpec): boolean =>
  (endpoint?.ports ?? []).some(({ publishMode }) => publishMode === 'host');

/** Release 0.5 fills in a partial update config, so a stored `stop-first` may not be in the user's file. */
export const mayStartFirst = ({ update, ...spec }: ServiceSpec): boolean =>
  update?.order !== 'start-first' && resolveUpdate(spec).order === 'start-first';

/** The file names a tag, which was resolved to a digest. */
export const followsTag = ({ labels, task }: ServiceSpec): boolean =>
  labels[IMAGE_LABEL]?.includes('@') === false &&
  task.container.image.includes('@') &&
  !isBuiltImage(task.container.image);

/** `pg_dump` saves one database, and a SQLite dump cannot be loaded into tables that exist. */
export const hasOldDumpRecipe = ({ labels }: ServiceSpec): boolean =>
  /\b(pg_dump|sqlite3)\b/.test(labels['shoal.backup.dump'] ?? '');
