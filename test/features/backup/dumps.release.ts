/** Restores Redis from an RDB file, and SQLite from a dump with other mounts beside it. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { scratch, shoalArgv, TestLab } from '../../e2e/support/lab.ts';
import { must } from '../../e2e/support/process.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { createCheapRepository } from '../../support/restic.ts';
import { until } from '../../support/until.ts';

const timeout = 900_000;
const skip = skipUnless('lab', 'restic', 'redis-server', 'sqlite3');

const service = (command: string, volumes: string[], ...labels: string[]) => ({
  image: 'host',
  user: 'root',
  command,
  volumes,
  deploy: {
    labels: [
      'shoal.volumes=pinned',
      'shoal.drain=0',
      ...labels.map((one) => `shoal.backup.${one}`),
    ],
  },
});
const STACK = {
  services: {
    redis: service(
      'redis-server --dir /mnt --save 60 1',
      ['redis:/mnt'],
      'dump=redis-cli --rdb -',
      'restore=cat > /mnt/dump.rdb',
    ),
    app: service(
      'sleep 9999',
      ['db:/mnt', 'uploads:/srv', 'other:/media'],
      'dump=sqlite3 /mnt/db .dump',
      'restore=sqlite3 -bail /mnt/db',
      'files=/srv',
    ),
  },
  // One volume has the name of the dump's file.
  volumes: { redis: {}, db: {}, uploads: { name: 'dump' }, other: {} },
};

t.setTimeout(timeout);
t.test('restoring a dump loses no data', { skip, timeout }, async (t) => {
  const { lab } = await TestLab.up(t, { nodes: 1 });
  const shoal = (line: string, ...more: string[]) =>
    must(lab.commandIn('node1', [...shoalArgv, ...line.split(' '), ...more]), {
      env: lab.envOf('node1'),
      timeoutMs: timeout,
    });
  const inApp = (script: string) => shoal('service exec s_app sh -ec', script);
  const redis = (command: string) =>
    until(command, { timeoutMs: 60_000, pollMs: 1_000 }, () =>
      shoal(`service exec s_redis redis-cli -e ${command}`).catch(() => undefined),
    );
  const dir = scratch(t);
  writeFileSync(join(dir, 'password'), 'secret');
  writeFileSync(join(dir, 'compose.json'), JSON.stringify(STACK));
  await createCheapRepository(join(dir, 'repository'), 'secret').addNodeKey();
  await shoal(`stack deploy --wait -c ${dir}/compose.json s`);
  await redis('set k saved');
  await inApp('sqlite3 /mnt/db "create table t as select 7"; echo saved >/srv/p');
  await shoal(
    `backup setup ${dir}/repository --password-file ${dir}/password --image host --schedule never`,
  );
  await shoal('backup run');
  await redis('set k live');
  await inApp('sqlite3 /mnt/db "delete from t"; echo live | tee /srv/p /media/p');

  await shoal('backup restore s_redis');
  t.equal(await redis('get k'), 'saved\n');
  t.match(await shoal('backup restore s_app'), /s_other was not restored/);
  t.equal(
    await inApp('sqlite3 /mnt/db "select * from t"; cat /srv/p /media/p'),
    '7\nsaved\nlive\n',
  );

  await shoal('backup run');
  await t.rejects(shoal('backup restore s_app'), /restored without s_other/, 'it had files by now');
  await inApp('sqlite3 /mnt/db "delete from t"; echo newer >/srv/p');
  t.match(
    await shoal('backup restore --exclude s_other --exclude /srv s_app'),
    /dump was not restored, because it is excluded/,
  );
  t.equal(await inApp('sqlite3 /mnt/db "select * from t"; cat /srv/p'), '7\nnewer\n');

  await shoal('service update --detach --label-rm shoal.backup.dump s_app');
  t.match(await shoal('backup run'), /s_app\.1: saved/, 'all three volumes are valid afterwards');
});
