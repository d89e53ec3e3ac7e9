/** Interrupts the restore of a cluster of three services, whose members record the data on which they start. */
import { spawn } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../../../support/prerequisites.ts';
import { until } from '../../../support/until.ts';
import { MEMBER_LABELS, openClusterLab } from '../support/cluster-lab.ts';

const skip = skipUnless('lab', 'restic');
const timeout = 1_800_000;
const WAIT = { timeoutMs: 180_000, pollMs: 200 };
const IDS = [1, 2, 3];
const RESTORE = 'backup restore --force s_a s_b s_c';

t.setTimeout(timeout);
t.test('a cluster gets all of the restored data, or none', { skip, timeout }, async (t) => {
  const { lab, dir, env, toArgv, attempt, shoal, deploy } = await openClusterLab(t);
  const [log, gate] = [join(dir, 'starts'), join(dir, 'gate')];
  // While the gate exists, the third member does not stop, so the switch waits with the other two installed.
  writeFileSync(
    join(dir, 'member'),
    `[ -e /mnt/rows ] || echo first >/mnt/rows
     ! grep -q bad /mnt/rows || exit 1
     trap 'while [ $1 = 3 -a -e ${gate} ]; do sleep 0.2; done; exit' TERM
     echo $1 $(cat /mnt/rows) >>${log}
     sleep 9999 & wait`,
  );
  const describe = (id: number) => ({
    image: 'host',
    user: 'root',
    command: `sh ${dir}/member ${id}`,
    stop_grace_period: '10m',
    volumes: [`d${id}:/mnt`],
    deploy: {
      labels: MEMBER_LABELS,
      placement: { constraints: [`node.hostname==node${id}`] },
      restart_policy: { delay: '1s' },
    },
  });
  const reader = { ...describe(1), command: 'sleep 9999', volumes: ['d1:/mnt:ro'] };
  await deploy('s', {
    services: {
      a: describe(1),
      b: describe(2),
      c: describe(3),
      reader: { ...reader, deploy: { placement: reader.deploy.placement } },
    },
    volumes: { d1: {}, d2: {}, d3: {} },
  });
  const locate = (id: number) =>
    join(lab.lab.node(`node${id}`).dataDir, `host/volumes/s_d${id}/_data/rows`);
  const read = (id: number) => readFileSync(locate(id), 'utf8');
  const fill = (...rows: string[]) => {
    for (const id of IDS) writeFileSync(locate(id), rows[id - 1] ?? rows[0] ?? '');
    writeFileSync(log, '');
  };
  const listStarts = () =>
    [...new Set(readFileSync(log, 'utf8').split('\n').filter(Boolean))].sort();
  const expectStarts = async (rows: string, label: string) => {
    await until(`all start: ${label}`, WAIT, () => listStarts().length >= 3);
    t.strictSame(
      listStarts(),
      IDS.map((id) => `${id} ${rows}`),
      label,
    );
  };
  fill('saved');
  const [, complete] = /s_a\.1: saved as (\w+)/.exec(await shoal('backup run')) ?? [];

  const crash = (node: string) =>
    lab.lab.stopAgent(node, 'SIGKILL').then(() => lab.lab.startAgent(node));
  const interruptions: Record<string, (client: ReturnType<typeof spawn>) => Promise<unknown>> = {
    'the command is killed': async (client) => client.kill('SIGKILL'),
    'the agents of an installed and of a stopping member are killed': () =>
      crash('node2').then(() => crash('node3')),
    'the manager of the restore is killed': () => crash('node1'),
  };
  for (const [label, interrupt] of Object.entries(interruptions)) {
    fill('live');
    writeFileSync(gate, '');
    const [program = '', ...args] = toArgv(RESTORE);
    const client = spawn(program, args, { env, stdio: 'ignore' });
    t.teardown(() => void client.kill());
    await until('two members have the restored data', WAIT, () => {
      try {
        return read(1) === 'saved' && read(2) === 'saved';
      } catch {
        return false;
      }
    });
    await interrupt(client);
    rmSync(gate);
    await expectStarts('live', label);
    await until(
      'the command ends',
      WAIT,
      () => client.signalCode !== null || client.exitCode !== null,
    );
    t.not(client.exitCode, 0);
  }

  fill('live');
  const restored = await shoal(RESTORE);
  t.match(restored, /warning: s_d1 is also mounted by s_reader, which will be stopped/);
  await expectStarts('saved', 'without a failure');
  t.match(
    await shoal('backup restore --force s_b'),
    /warning: the cluster keeps running with s_a\.1, s_c\.1, and will overwrite.*'shoal backup restore --force s_a s_b s_c'/,
  );

  fill('good', 'bad', 'good');
  await shoal('backup run');
  fill('live');
  const failed = await attempt(RESTORE);
  t.match(failed, {
    code: 1,
    stderr: /s_b\.1 was restored, but is not running.*all members have their previous data again/s,
  });
  await until('all start again', WAIT, () => listStarts().length >= 5);
  t.match(readFileSync(log, 'utf8'), /^(?:[13] good\n)+(?:[123] live\n)+$/, 'after a failed start');

  await lab.lab.stopAgent('node3', 'SIGKILL');
  await until('node3 is down', WAIT, async () =>
    [...(await lab.nodeStates()).values()].includes('down'),
  );
  fill('later');
  t.match(await attempt('backup run'), { code: 1 });
  t.match(await attempt(RESTORE), {
    code: 1,
    stderr: /s_c\.1 \(.*would get an older backup.*restores the last run that has all/,
  });
  t.match(await attempt(`${RESTORE} --backup ${complete}`), {
    code: 1,
    stderr: /s_c\.1 cannot be restored.*all members keep their previous data/,
  });
  t.strictSame([IDS.map(read), listStarts()], [['later', 'later', 'later'], []]);

  // The host is lost, and another one may take the member.
  await shoal('service update --detach --constraint-rm node.hostname==node3 s_c');
  await shoal(`${RESTORE} --backup ${complete}`);
  await expectStarts('saved', 'after a lost host');
});
