/** Builds the survey of a swarm's volumes. By default the replica db.1 is pinned to node a, and has run on `data`. */
import type { DataMark, PinClaim } from '../../../src/model/data-identity.ts';
import type { NodeId } from '../../../src/model/swarm-model.ts';
import type { NodeVolume, NodeVolumes, SwarmVolumes } from '../../../src/model/volumes.ts';

type ListedPin = SwarmVolumes['pins'][number];

export const VERSION = { id: 'x', generation: 2, starts: 1 };

export const makeMark = (more: Partial<DataMark> = {}): DataMark => ({
  ...VERSION,
  hasFiles: true,
  ...more,
});

export const makeVolume = (name: string, more: Partial<NodeVolume> = {}): NodeVolume => ({
  name,
  runtime: 'engine',
  labels: {},
  isEmpty: false,
  isForeign: false,
  users: [],
  ...more,
});

export const makeVolumeNode = (
  id: string,
  volumes: NodeVolume[] = [],
  more: Partial<NodeVolumes> = {},
): SwarmVolumes['nodes'][number] => ({
  id,
  hostname: id,
  volumes,
  runtimes: ['engine', 'host'],
  digestFormat: 2,
  ...more,
});

export const makeClaim = (name: string, more: Partial<PinClaim> = {}): PinClaim => ({
  name,
  runtime: 'engine',
  target: '/d',
  generation: 2,
  version: VERSION,
  ...more,
});

export const makePin = (
  claims = [makeClaim('data')],
  node = 'a',
  more: Partial<ListedPin> = {},
): ListedPin => ({
  service: 'db',
  slot: 1,
  nodeId: node as NodeId,
  hostname: node,
  version: 7,
  data: claims.map(({ name }) => name),
  claims,
  ...more,
});
