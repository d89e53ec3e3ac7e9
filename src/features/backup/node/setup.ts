import pMap from 'p-map';
import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import { errorMessage } from '../../../base/error.ts';
import { type BackupSettings, parseLocation } from '../../../model/backup/settings.ts';
import { isUntrusted } from '../../../model/untrusted.ts';
import { recordRepository } from '../../exposure/manager.ts';
import { planReplicas } from '../core/replicas.ts';
import { Repository } from '../restic/repository.ts';
import { probeResponse } from '../wire/requests.ts';
import { callNode } from './call-node.ts';

const PROBES_MAX = 4;

export interface SetupResult {
  readonly isCreated: boolean;
  /** The nodes that need the repository, but are down. */
  readonly unchecked: readonly string[];
}

/** Stores the settings once all managers and all trusted nodes with pinned data have opened the same repository. */
export async function setUp(
  agent: AgentParts,
  settings: BackupSettings,
  signal: AbortSignal,
): Promise<SetupResult> {
  const { manager } = agent.node;
  const { access } = settings;
  const repository = new Repository(agent, access, signal);
  const { id: repositoryId, isCreated } = await repository.openOrCreate();
  const nodeAccess = await repository.admitNodes(repositoryId);
  const holders = new Set(planReplicas(manager, []).map(({ nodeId }) => nodeId));
  const nodes = manager
    .nodes()
    .filter((node) => !isUntrusted(node))
    .filter(
      ({ id, spec }) => id !== manager.group.nodeId && (spec.role === 'manager' || holders.has(id)),
    );
  const hint =
    parseLocation(access.repository)?.kind === 'directory'
      ? '; a directory must be on a filesystem that all nodes share'
      : '';
  const unchecked = await pMap(
    nodes,
    async ({ id, state, description }) => {
      if (state !== 'ready') return [description.hostname];
      await recordRepository(manager.group, id, access, repositoryId);
      try {
        const seen = await callNode(
          agent,
          id,
          '/shoal/v1/backup/probe',
          nodeAccess,
          probeResponse,
          signal,
        );
        if (seen.id === repositoryId) return [];
      } catch (error) {
        throw new Error(errorMessage(error) + hint);
      }
      throw new Error(
        `node ${description.hostname} finds a different repository at this location${hint}`,
      );
    },
    { concurrency: PROBES_MAX },
  );
  const configuration = { settings, repositoryId, era: manager.group.member.era };
  await manager.group.proposeForCaller({ kind: 'backup_configure', configuration });
  return { isCreated, unchecked: unchecked.flat() };
}
