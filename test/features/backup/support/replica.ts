/** Saves a replica of the host runtime as its node does, without an agent. */
import { dirname } from 'node:path';
import type { AgentParts } from '../../../../src/agent/swarm/node-feature.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { saveReplica } from '../../../../src/features/backup/node/save-replica.ts';
import type { ReplicaSource } from '../../../../src/features/backup/wire/manifest.ts';

/** @param repository A path from `setUp`. */
export function saveSources(
  repository: string,
  sources: ReplicaSource[],
  dataDir = dirname(repository),
) {
  const agent = {
    config: { dataDir, hostname: 'node1' },
    node: { requireActive: () => ({ identity: { nodeId: 'n1' } }) },
    log: silentLogger,
  } as unknown as AgentParts;
  const request = {
    access: { repository, password: 'password' },
    verify: 'full',
    swarm: 's',
    era: 0,
    run: 1,
    item: 'photos.1',
    replica: { service: 'photos', slot: 1, runtime: 'host', sources },
    claims: [],
  } as const;
  return saveReplica(agent, request, new AbortController().signal);
}
