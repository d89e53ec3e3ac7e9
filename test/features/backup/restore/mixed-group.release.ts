// @covers src/features/backup
/** Restores the replicas of a service while the swarm is upgraded from 0.8. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { buildReleased, hasReleasedSource } from '../../../chaos/released.ts';
import { shoalArgv } from '../../../e2e/support/lab.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { until } from '../../../support/until.ts';
import { MEMBER_LABELS, openClusterLab } from '../support/cluster-lab.ts';

const skip = skipUnless('lab', 'restic') || (!hasReleasedSource('0.8') && 'needs git history');
const timeout = 900_000;
const WAIT = { timeoutMs: 180_000, pollMs: 500 };
const NODES = ['node1', 'node2'];

t.setTimeout(timeout);
t.test(
  'a restore works with nodes of 0.8, and says what it lacks',
  { skip, timeout },
  async (t) => {
    const command = [process.execPath, join(buildReleased('0.8'), 'dist/main.js')];
    const { lab, shoal } = await openClusterLab(t, { nodes: 2, managers: 1, command });
    await shoal(
      `service create -d --name db --replicas 2 --replicas-max-per-node 1 --label ${MEMBER_LABELS[0]} --mount source=db,target=/mnt host sleep 9999`,
    );
    const volumes = NODES.map((node) => join(lab.lab.node(node).dataDir, 'host/volumes/db/_data'));
    const fill = (text: string) => {
      for (const volume of volumes) writeFileSync(join(volume, 'rows'), text);
    };
    const restore = async (warning: RegExp) => {
      fill('damaged');
      t.match(await shoal('backup restore db'), warning);
      t.strictSame(
        volumes.map((volume) => readFileSync(join(volume, 'rows'), 'utf8')),
        ['saved', 'saved'],
      );
    };
    await until('the volumes exist', WAIT, () => volumes.every((volume) => existsSync(volume)));
    fill('saved');
    await shoal('backup run');
    await restore(/warning: this manager's release restores replicas in turn/);

    await lab.lab.stopAgent('node1');
    await lab.lab.startAgent('node1', { command: shoalArgv });
    await until('the backup succeeds', WAIT, () => {
      fill('saved');
      return shoal(`service update -d --label-add ${MEMBER_LABELS[1]} db`)
        .then(() => shoal('backup run'))
        .catch(() => false);
    });
    t.match(await shoal('backup ls'), /not copied at the same instant/);
    await restore(/stop together.*warning: some nodes run an older release/s);
  },
);
