/**
 * Restores two running services again and again on a starved machine: one from files, and one from a dump.
 * SHOAL_RESTORE_ROUNDS sets the number of restores of each, and SHOAL_RESTORE_BUSY that of the busy processes.
 */
import { spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { scratch, shoalArgv, TestLab } from '../../../e2e/support/lab.ts';
import { run } from '../../../e2e/support/process.ts';
import { importTestImage, TEST_IMAGE } from '../../../support/image.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { createCheapRepository } from '../../../support/restic.ts';

const ROUNDS = Number(process.env['SHOAL_RESTORE_ROUNDS'] ?? 30);
const BUSY = Number(process.env['SHOAL_RESTORE_BUSY'] ?? 2 * availableParallelism());
const SERVICES = ['files', 'dump'];
const timeout = 7_200_000;
const skip = skipUnless('lab', 'dockerd', 'restic');

/** The files in the container's own layer slow its removal down, which then overlaps with the swap. */
const LITTER = 'i=0; while [ $i -lt 10000 ]; do : >/tmp/$i; i=$((i + 1)); done';

const describeService = (name: string, ...labels: string[]) => ({
  image: TEST_IMAGE,
  command: ['sh', '-c', 'trap exit TERM; sleep 9999 & wait'],
  volumes: [`${name}:/data`],
  deploy: {
    labels: ['shoal.volumes=pinned', ...labels],
    placement: { constraints: ['node.role==worker'] },
  },
});
const STACK = {
  services: {
    files: describeService('files'),
    dump: describeService(
      'dump',
      'shoal.backup.dump=cat /data/rows',
      // An exact copy of the dump would be written again, whatever the command had done.
      'shoal.backup.restore=cat >/data/rows; echo loaded >>/data/rows',
    ),
  },
  volumes: { files: {}, dump: {} },
};

t.setTimeout(timeout);
t.test(`${ROUNDS} restores leave a service running on its data`, { skip, timeout }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 2, managers: 1, engine: 'docker' });
  importTestImage([lab.lab.engine('node2').socket]);
  const shoal = async (line: string, ...more: string[]) => {
    const argv = lab.lab.commandIn('node1', [...shoalArgv, ...line.split(' '), ...more]);
    const env = lab.lab.envOf('node1');
    const { code, stdout, stderr } = await run(argv, { env, timeoutMs: 900_000 });
    if (code !== 0) throw new Error(`shoal ${line}: exit ${code}: ${stdout}${stderr}`);
    return stdout;
  };
  const inside = (name: string, script: string) => shoal(`service exec s_${name} sh -ec`, script);
  const dir = scratch(t);
  writeFileSync(join(dir, 'password'), 'secret');
  writeFileSync(join(dir, 'compose.json'), JSON.stringify(STACK));
  await createCheapRepository(join(dir, 'repository'), 'secret').addNodeKey();
  await shoal(`stack deploy --wait --resolve-image never -c ${dir}/compose.json s`);
  await shoal(
    `backup setup ${dir}/repository --password-file ${dir}/password --image host --schedule never`,
  );
  const save = async (rows: string) => {
    for (const name of SERVICES) await inside(name, `echo ${rows} >/data/rows`);
    return shoal('backup run');
  };
  const firstRun = await save('first');
  await save('latest');

  for (let count = 0; count < BUSY; count++) {
    // The scheduler shares processors by session. `timeout` ends the loop even if this test is killed.
    const argv = [String(timeout / 1_000), 'sh', '-c', 'while :; do :; done'];
    const busy = spawn('timeout', argv, { detached: true, stdio: 'ignore' });
    t.teardown(() => void busy.kill());
  }
  for (let round = 1; round <= ROUNDS; round++)
    for (const name of SERVICES) {
      await inside(name, `echo damaged >/data/rows; ${LITTER}`);
      const [, first] = new RegExp(`s_${name}\\.1: saved as (\\w+)`).exec(firstRun) ?? [];
      const [flag, rows] = round % 2 === 0 ? [` --backup ${first}`, 'first'] : ['', 'latest'];
      const label = `restore ${round} from ${name}`;
      t.match(await shoal(`backup restore s_${name}${flag}`), /\.1: running\n$/, label);
      const expected = name === 'dump' ? `${rows}\nloaded\n` : `${rows}\n`;
      t.equal(await inside(name, 'cat /data/rows'), expected, label);
    }
  const volumes = await shoal('volume ls');
  t.equal(volumes.match(/-replaced-/g)?.length, ROUNDS * SERVICES.length, 'no data was deleted');
  t.notMatch(volumes, /shoal-restore/, 'nothing staged is left');
});
