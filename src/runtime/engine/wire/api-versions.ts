import type { ContainerSpec, Mount } from '../../../model/service-model.ts';
import type { RuntimeTask } from '../../core/runtime.ts';

/** A field of `POST /containers/create` that an older engine would ignore without an error. */
export type VersionedField = readonly [
  /** A service's spec has this name for the option. */
  name: string,
  /** The first version of the API that has it, and of Docker that has this API. */
  api: string,
  docker: string,
  /**
   * What happens with an older engine. `reject`: the task would get other files or limits than requested. `warn`: it runs
   * correctly without the field. `emulate`: the agent does it in the engine's place.
   */
  otherwise: 'reject' | 'warn' | 'emulate',
  isUsed: (spec: ContainerSpec) => unknown,
];

const anyMount = (has: (mount: Mount) => unknown) => (spec: ContainerSpec) =>
  spec.mounts?.some(has);

/**
 * The fields of `containerJson` and `sandboxJson` that are newer than API 1.40, from the Engine API's version history.
 * `BindOptions.ReadOnlyNonRecursive` (1.44) needs no row: it asks for what older engines always do. Unknown values, such as
 * mount types and security options, need none either, because an engine refuses them.
 */
// biome-ignore format: One row a line reads as a table.
const FIELDS: readonly VersionedField[] = [
  ['BindOptions.CreateMountpoint', '1.42', '23', 'emulate', anyMount(({ bind }) => bind?.createMountpoint)],
  ['BindOptions.ReadOnlyForceRecursive', '1.44', '25', 'reject', anyMount(({ bind }) => bind?.readOnlyForceRecursive)],
  ['Healthcheck.StartInterval', '1.44', '25', 'warn', ({ health }) => health?.startIntervalMs],
  ['VolumeOptions.Subpath', '1.45', '26', 'reject', anyMount(({ volume }) => volume?.subpath)],
];

export const minorVersion = (version: string) => Number(version.split('.')[1] ?? 0);

/** Returns the fields that the task uses and an engine with this API version lacks. */
export function missingFields(task: RuntimeTask, apiVersion: string): VersionedField[] {
  return FIELDS.filter(
    ([, api, , , isUsed]) =>
      minorVersion(api) > minorVersion(apiVersion) && Boolean(isUsed(task.container)),
  );
}
