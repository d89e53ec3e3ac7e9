/** Restores the replicas of a service while the swarm is upgraded from 0.9. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { buildReleased, hasReleasedSource } from '../../../chaos/released.ts';
import { shoalArgv } from '../../../e2e/support/lab.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { until } from '../../../support/until.ts';
import { MEMBER_LABELS, openClusterLab } from '../support/cluster-lab.ts';

const skip = skipUnless('lab', 'restic') || (!hasReleasedSource('0.9') && 'needs git history');
const timeout = 900_000;
const WAIT = { timeoutMs: 180_000, pollMs: 500 };
const NODES = ['node1', 'node2'];

t.setTimeout(timeout);
t.test(
  'backups and restores work between a manager and a worker of different releases',
  { skip, timeout },
  async (t) => {
    const previous = [process.execPath, join(buildReleased('0.9'), 'dist/main.js')];
    const { lab, shoal } = await openClusterLab(t, { nodes: 2, managers: 1, command: previous });
    const labels = MEMBER_LABELS.map((label) => `--label ${label}`).join(' ');
    await shoal(
      `service create -d --name db --replicas 2 --replicas-max-per-node 1 ${labels} --mount source=db,target=/mnt host sleep 9999`,
    );
    const volumes = NODES.map((node) => join(lab.lab.node(node).dataDir, 'host/volumes/db/_data'));
    await until('the volumes exist', WAIT, () => volumes.every((volume) => existsSync(volume)));
    const fill = (text: string) => {
      for (const volume of volumes) writeFileSync(join(volume, 'rows'), text);
    };

    // The worker first, because an upgraded manager cannot go back.
    for (const [upgraded, commands] of [
      ['worker', { node2: shoalArgv }],
      ['manager', { node2: previous, node1: shoalArgv }],
    ] as const) {
      for (const [node, command] of Object.entries(commands)) {
        await lab.lab.stopAgent(node);
        await lab.lab.startAgent(node, { command });
      }
      fill(upgraded);
      await until('the backup succeeds', WAIT, () => shoal('backup run').catch(() => false));
      fill('damaged');
      t.match(await shoal('backup restore --force db'), /stop together/);
      t.strictSame(
        volumes.map((volume) => readFileSync(join(volume, 'rows'), 'utf8')),
        [upgraded, upgraded],
        `with the ${upgraded} upgraded`,
      );
    }
  },
);
