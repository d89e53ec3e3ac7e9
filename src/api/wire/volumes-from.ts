/**
 * Expands `--volumes-from` into explicit mounts.
 *
 * The engine copies every mount of a container, including the secrets, configs and name files that the agent has
 * bind-mounted. Docker Swarm passes none of these on. The precedence here is that of moby's `registerMountPoints`: a
 * later container overrides an earlier one, and the request's own mounts override both.
 */
import { cleanPath } from '../../base/paths.ts';
import { badRequest } from './errors.ts';
import { asList, asObject, asText, asTexts, type JsonValue } from './json-values.ts';

const MODES = ['ro', 'rw', 'z', 'Z', 'consistent', 'cached', 'delegated'];

interface VolumeSource {
  /** The inspected container, without the agent's mounts. */
  readonly view: unknown;
  readonly mode: string;
}

/** Reads the entries `CONTAINER[:MODE]` of a create request. */
export const readVolumesFrom = (body: unknown) =>
  asTexts(asObject(asObject(body)['HostConfig'])['VolumesFrom']).map((entry) => {
    const [ref = '', ...mode] = entry.split(':');
    return { ref, mode: mode.join(':') || 'rw' };
  });

/** @throws ApiError API_BAD_REQUEST */
export function expandVolumesFrom(body: unknown, sources: readonly VolumeSource[]): JsonValue {
  const { VolumesFrom: _, ...host } = asObject(asObject(body)['HostConfig']);
  const inherited = new Map(sources.flatMap(inheritedMounts).map((one) => [targetOf(one), one]));
  const own = asList(host['Mounts']);
  const taken = [
    ...own.map(targetOf),
    ...asTexts(host['Binds']).map((bind) => bind.split(':')[1] ?? bind),
    ...Object.keys(asObject(host['Tmpfs'])),
  ];
  for (const target of taken) inherited.delete(cleanPath(target));
  return { ...asObject(body), HostConfig: { ...host, Mounts: [...inherited.values(), ...own] } };
}

const targetOf = (mount: unknown) => cleanPath(asText(asObject(mount)['Target']));

function inheritedMounts({ view, mode }: VolumeSource): JsonValue[] {
  const flags = mode.split(',');
  if (flags.some((flag) => !MODES.includes(flag)))
    throw badRequest(
      `invalid mode: ${mode}: --volumes-from takes CONTAINER, CONTAINER:ro or CONTAINER:rw`,
    );
  const { Mounts: mounts, HostConfig: host } = asObject(view);
  // Only the original request has options such as a volume's subpath.
  const specs = new Map(asList(asObject(host)['Mounts']).map((one) => [targetOf(one), one]));
  return asList(mounts).map((mount) => {
    const { Type, Name, Source, Destination, Driver, Propagation, RW } = asObject(mount);
    const spec = asObject(specs.get(cleanPath(asText(Destination))));
    const common = {
      ...spec,
      Type,
      Target: Destination,
      ReadOnly: RW === false || flags.includes('ro'),
    };
    if (Type === 'bind')
      return { ...common, Source, BindOptions: { ...asObject(spec['BindOptions']), Propagation } };
    if (Type !== 'volume') return common;
    const { Subpath } = asObject(spec['VolumeOptions']);
    const VolumeOptions = { NoCopy: true, Subpath, DriverConfig: { Name: Driver } };
    return { ...common, Source: Name, VolumeOptions };
  });
}
