import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { NodeFeature } from '../../agent/swarm/node-feature.ts';
import { type Call, plainRoute, readingRoute } from '../../api/index.ts';
import { startScheduler } from './leader/scheduler.ts';
import type { HANDLERS } from './node/handlers.ts';
import { releaseLeftMounts } from './node/mounted-volumes.ts';
import { removeScratch } from './node/scratch.ts';
import { findBackups } from './node/state.ts';
import type { RESTORE_HANDLERS } from './restore/handlers.ts';
import { checkFences } from './restore/node/fences.ts';

export const backupOnNode: NodeFeature = {
  removeFiles: removeScratch,
  open(agent) {
    const { dataDir } = agent.config;
    removeScratch(dataDir);
    if (existsSync(join(dataDir, 'backup-copy')))
      import('./copy/index.ts')
        .then(({ removeStaleCopies }) => removeStaleCopies(dataDir))
        .catch((err) => agent.log.warn({ err }, 'stale backup copies not removed'));
    const handle = (name: keyof typeof HANDLERS) => async (call: Call) =>
      (await import('./node/handlers.ts')).HANDLERS[name](agent, call);
    const restore = (name: keyof typeof RESTORE_HANDLERS) => async (call: Call) =>
      (await import('./restore/handlers.ts')).RESTORE_HANDLERS[name](agent, call);
    return {
      routes: [
        readingRoute('GET', '/shoal/v1/backup', handle('status')),
        readingRoute('POST', '/shoal/v1/backup', handle('setup')),
        readingRoute('DELETE', '/shoal/v1/backup', handle('disable')),
        readingRoute('POST', '/shoal/v1/backup/run', handle('run')),
        readingRoute('POST', '/shoal/v1/backup/hold', handle('hold')),
        readingRoute('POST', '/shoal/v1/backup/list', handle('list')),
        plainRoute('POST', '/shoal/v1/backup/probe', handle('probe')),
        plainRoute('POST', '/shoal/v1/backup/replica', handle('replica')),
        plainRoute('POST', '/shoal/v1/backup/barrier', handle('barrier')),
        plainRoute('GET', '/shoal/v1/backup/transit', handle('transit')),
        plainRoute('POST', '/shoal/v1/backup/transit', handle('transit')),
        plainRoute('DELETE', '/shoal/v1/backup/transit', handle('transit')),
        readingRoute('POST', '/shoal/v1/backup/restore', restore('restore')),
        readingRoute('POST', '/shoal/v1/backup/restore-group', restore('group')),
        plainRoute('POST', '/shoal/v1/backup/restore-step', restore('step')),
        plainRoute('POST', '/shoal/v1/backup/rebuild', restore('rebuild')),
      ],
      join({ identity }) {
        void releaseLeftMounts(agent, identity.nodeId);
        return {
          close: startScheduler(agent),
          tasks: { checkData: (check) => checkFences(agent.config, check) },
          async facts({ atMs }) {
            const manager = agent.node.active?.manager;
            if (manager === undefined) return {};
            const row = findBackups(manager);
            if (row === undefined && manager.pins().length === 0) return {};
            const { describeBackups } = await import('./core/status.ts');
            return { backups: describeBackups(manager, row, atMs) };
          },
        };
      },
    };
  },
};
