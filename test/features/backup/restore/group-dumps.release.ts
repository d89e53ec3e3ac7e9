import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../../../support/prerequisites.ts';
import { until } from '../../../support/until.ts';
import { MEMBER_LABELS, openClusterLab } from '../support/cluster-lab.ts';

const skip = skipUnless('lab', 'restic');
const timeout = 900_000;

t.setTimeout(timeout);
t.test(
  'the members of a cluster get their dumps back, all or none',
  { skip, timeout },
  async (t) => {
    const { dir, shoal, attempt, deploy } = await openClusterLab(t, { nodes: 1, managers: 1 });
    const [broken, slow] = [join(dir, 'broken'), join(dir, 'slow')];
    const labels = [
      ...MEMBER_LABELS,
      `shoal.backup.dump=while [ -e ${slow} ]; do touch ${slow}ed; sleep 1; done; cat /mnt/rows`,
      `shoal.backup.restore=tr a-z A-Z >/mnt/rows; ! grep -qsf ${broken} /mnt/rows`,
    ];
    const member = (name: string) => ({
      image: 'host',
      command: 'sleep 9999',
      volumes: [`${name}:/mnt`],
      deploy: { labels },
    });
    await deploy('s', { services: { a: member('a'), b: member('b') }, volumes: { a: {}, b: {} } });
    const inEach = async (script: (name: string) => string) => {
      const run = (name: string) => shoal(`service exec s_${name} sh -ec`, script(name));
      return (await Promise.all(['a', 'b'].map(run))).map((text) => text.trim());
    };
    const read = () => inEach(() => 'cat /mnt/rows');
    await inEach((name) => `echo saved-${name} >/mnt/rows`);
    t.match(await shoal('backup run'), /s_b.1: saved as \w+ \(dump/);
    await inEach(() => 'echo live >/mnt/rows');

    writeFileSync(broken, 'SAVED-B');
    const failed = await attempt('backup restore --force s');
    t.match(
      [failed.code, failed.stderr],
      [1, /dump was not loaded.*all members keep their previous/s],
    );
    t.notMatch(failed.stderr, /cancels the backup/);
    t.strictSame(await read(), ['live', 'live']);

    rmSync(broken);
    writeFileSync(slow, '');
    const backup = attempt('backup run');
    await until('a backup is running', 120_000, () => existsSync(`${slow}ed`));
    t.match(
      await shoal('backup restore --force s'),
      /stop together.*cancels the backup that is running/s,
    );
    t.equal((await backup).code, 1);
    t.strictSame(await read(), ['SAVED-A', 'SAVED-B']);
  },
);
