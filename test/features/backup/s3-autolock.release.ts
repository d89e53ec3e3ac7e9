/** Backups to S3 over TLS in an autolocked swarm, whose clock steps. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { scratch, shoalArgv, TestLab } from '../../e2e/support/lab.ts';
import { run } from '../../e2e/support/process.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';
import { MINIO, startRepository } from './support/servers.ts';

const timeout = 1_800_000;
const WAIT = { timeoutMs: 240_000, pollMs: 1_000 };
const skip = skipUnless('lab', 'restic', MINIO);
/** SIGUSR2 steps the clock by eight hours. */
const CLOCK =
  "data:text/javascript,const {now}=Date;let ms=0;Date.now=()=>now()+ms;process.on('SIGUSR2',()=>{ms=288e5})";

t.setTimeout(timeout);
t.test('backups reach S3, and are reported when they are overdue', { skip, timeout }, async (t) => {
  const command = [process.execPath, '--import', CLOCK, ...shoalArgv.slice(1)];
  const lab = await TestLab.up(t, { nodes: 2, managers: 1, command });
  const expect = async (line: string, expectedCode = 0, text = /^/) => {
    const argv = lab.lab.commandIn('node1', [...shoalArgv, ...line.split(' ')]);
    const { code, stdout, stderr } = await run(argv, {
      env: lab.lab.envOf('node1'),
      timeoutMs: 600_000,
    });
    t.comment(stdout + stderr);
    t.match({ code, text: stdout + stderr }, { code: expectedCode, text }, line);
  };
  const untilResponse = (path: string, pattern: RegExp) =>
    until(`${path} matches ${pattern}`, WAIT, async () =>
      pattern.test(JSON.stringify(await lab.call('node1', 'GET', path).catch(() => ''))),
    );
  const address = lab.address('node1').replace(/\d+$/, '200');
  const host = await lab.addHost(t, `${address}/24`);
  const server = await startRepository(t, 's3', host, address, scratch(t));
  const setup = `${server.setup} --image host --schedule never`;
  await expect(
    'service create -d --name db --label shoal.volumes=pinned --constraint node.hostname==node2 --mount source=db,target=/mnt host sleep 9999',
  );
  const volume = join(lab.lab.node('node2').dataDir, 'host/volumes/db/_data');
  await until('the volume exists', WAIT, () => existsSync(volume));
  writeFileSync(join(volume, 'rows'), 'saved');

  await untilResponse('/shoal/v1/problems', /backup_missing/);
  await expect('swarm update --autolock');
  for (const [flag, message] of server.mistakes) await expect(`${setup} ${flag}`, 1, message);
  await expect(setup);
  await expect('backup run', 0, /db\.1: saved/);
  t.equal(await server.restic('dump', '--tag=item=db.1,part=data', 'latest', '/db/rows'), 'saved');
  writeFileSync(join(volume, 'rows'), 'damaged');
  await expect('backup restore db', 0, /db\.1: running/);
  t.equal(readFileSync(join(volume, 'rows'), 'utf8'), 'saved');

  await lab.call('node1', 'POST', '/shoal/v1/backup/hold', { ms: 86_400_000 });
  await expect('backup setup --schedule @hourly');
  for (const { agent } of lab.lab.nodes) if (agent) process.kill(agent.pid, 'SIGUSR2');
  await t.resolves(untilResponse('/shoal/v1/problems', /the backup of swarm, db\.1 is overdue/));
});
