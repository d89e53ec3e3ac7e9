/**
 * A stored service may mount a volume whose `name` is empty as an anonymous one, which is deleted with its task.
 * Mounting the correct volume would replace that task, so a running service keeps its mount until the user has copied
 * the data and named the volume.
 */

import { quoteWord } from '../../base/shell-words.ts';
import { isTerminal, type TaskState } from '../../model/service-model.ts';
import { containerOf, type Json, type MountJson, withContainer } from '../client/docker-json.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import type { Stack } from '../compose/convert.ts';
import { specError } from '../error.ts';
import type { PlannedService } from './step.ts';

const mountsOf = (spec: Json) => (containerOf(spec)['Mounts'] ?? []) as readonly MountJson[];

/**
 * Returns the spec with the anonymous volumes that the service's tasks have, or `undefined` if they have none.
 *
 * @param keepsTasks Returns whether a spec can be deployed without replacing tasks.
 * @throws CliError CLI_SPEC if the deployment would delete the data.
 */
export async function keepAnonymousVolumes(
  api: SwarmApi,
  { volumesWithEmptyName }: Stack,
  { name, where, spec, present }: PlannedService,
  keepsTasks: (spec: Json) => Promise<boolean>,
): Promise<{ readonly spec: Json; readonly warning: string } | undefined> {
  if (present === undefined || volumesWithEmptyName === undefined) return undefined;
  const anonymous = new Map(
    mountsOf(present.Spec)
      .filter(({ Type, Source }) => Type === 'volume' && !Source)
      .map((mount) => [mount.Target, mount]),
  );
  const findAnonymous = ({ Source = '', Target }: MountJson) =>
    volumesWithEmptyName.has(Source) ? anonymous.get(Target) : undefined;
  const affected = mountsOf(spec).find(findAnonymous);
  if (affected === undefined) return undefined;
  const tasks = await api.tasks({ service: [present.ID] });
  if (tasks.every(({ Status }) => isTerminal(Status.State as TaskState))) return undefined;

  const { Source = '', Target = '' } = affected;
  const cause = `${name} has an anonymous volume at ${Target}, because the volume's name is empty`;
  const copy = `shoal service exec ${name} tar -cC ${quoteWord(Target)} . | shoal volume import --unverified --node NODE ${quoteWord(Source)} -`;
  const remedy = `copy its data to the task's node with ${copy.includes("'") ? `"${copy}"` : `'${copy}'`}, then set the volume's name to ${Source}`;
  const Mounts = mountsOf(spec).map((mount) => findAnonymous(mount) ?? mount);
  const kept = withContainer(spec, { Mounts });
  if (!(await keepsTasks(kept)))
    throw specError(`${where}.volumes`, `${cause}, and an update would delete it: ${remedy}`);
  return { spec: kept, warning: `${cause}, and loses it when its task is replaced: ${remedy}` };
}
