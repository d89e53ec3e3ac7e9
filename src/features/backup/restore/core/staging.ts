/** Names the places in which data is assembled, and describes the service that loads a dump there. */
import { createHash } from 'node:crypto';
import type { Mount, ServiceSpec } from '../../../../model/service-model.ts';
import type { NetworkId } from '../../../../model/swarm-model.ts';
import { expandForReplica } from '../../../../model/templates.ts';
import type { RestoreJob } from '../wire/requests.ts';

/** A database may have much to flush after a bulk load. */
const LOADER_STOP_MS = 60_000;

/** What a restore leaves at the top of a disk. It is neither replaced nor restored. */
export const OWN_ENTRY = /^\.shoal-(?:restore|replaced)-/;

type Attempt = Pick<RestoreJob, 'item' | 'attempt' | 'isDrill' | 'sources'>;

export const isBind = (source: string) => source.startsWith('/');
export const trimSlashes = (path: string) => `/${path.split('/').filter(Boolean).join('/')}`;
export const hashName = (text: string) =>
  createHash('sha256').update(text).digest('hex').slice(0, 12);

/** The loader's name, and the prefix by which an attempt finds the leftovers of earlier ones. */
export const nameWorkspace = ({ item, isDrill }: Attempt) =>
  `shoal-${isDrill ? 'drill' : 'restore'}-${hashName(item)}`;

/** A bind mount is staged beside its source, because a rename cannot cross filesystems. */
export function nameStaged(job: Attempt, source: string): string {
  const name = `${nameWorkspace(job)}-${job.attempt}`;
  return isBind(source) && !job.isDrill
    ? `${trimSlashes(source)}.${name}`
    : `${name}-${hashName(source)}`;
}

/** The loader is the replica without networks, ports or labels. It can write to no mount but the staged ones. */
export function describeLoader(
  spec: ServiceSpec,
  slot: number,
  nodeId: string,
  job: Attempt,
): ServiceSpec {
  const { labels: _, ...container } = spec.task.container;
  const expand = (text: string) => expandForReplica(text, spec, slot);
  const redirect = (mount: Mount): Mount => {
    if (!mount.source) return mount;
    const source = expand(mount.source);
    if (!job.sources.some((one) => one.source === source))
      return { ...mount, source, readOnly: true };
    const staged = nameStaged(job, source);
    // With its driver's options, a staged volume would be a second mount of the live data.
    const { driver, ...volume } = mount.volume ?? {};
    if (driver) return { ...mount, source: staged, volume };
    if (isBind(staged) === isBind(source)) return { ...mount, source: staged };
    return { type: 'volume', source: staged, target: mount.target };
  };
  const { limits } = spec.task.resources ?? {};
  return {
    name: nameWorkspace(job),
    labels: { 'shoal.volumes': 'free' },
    mode: { kind: 'replicated', replicas: 1 },
    task: {
      container: {
        stopGracePeriodMs: LOADER_STOP_MS,
        ...container,
        ...(container.hostname && { hostname: expand(container.hostname) }),
        env: (container.env ?? []).map(expand),
        mounts: (container.mounts ?? []).map(redirect),
        // A health check may need the data, or time out under the load.
        health: { test: ['NONE'] },
      },
      ...(limits && { resources: { limits } }),
      restart: { condition: 'none' },
      placement: { constraints: [`node.id==${nodeId}`] },
      networks: [{ target: 'none' as NetworkId }],
    },
  };
}
