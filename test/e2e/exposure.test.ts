// @covers src/features/exposure src/model/exposure.ts
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.js';
import { until } from '../support/until.js';
import { scratch, TestLab } from './support/lab.js';
import { EVENT_TIMEOUT_MS } from './support/process.js';

const skip = skipUnless('lab', 'docker', 'restic');

t.test(
  "a removed node's credentials are listed, and the printed commands replace them",
  { skip, timeout: 400_000 },
  async (t) => {
    const lab = await TestLab.up(t, { nodes: 3 });
    const folder = scratch(t);
    const file = join(folder, 'value');
    const shoal = async (line: string) => {
      const result = await lab.shoal('node1', ...line.replace('FILE', file).split(' '));
      if (result.code !== 0) throw new Error(`${line}: ${result.stderr}`);
      return result;
    };
    const isNoted = async () =>
      (await lab.shoal('node1', 'status', '--json')).stdout.includes('credentials_exposed');
    const create = (name: string, flags: string) =>
      shoal(
        `service create --name ${name} --update-monitor 0s --stop-grace-period 1s ${flags} host sleep 900`,
      );
    writeFileSync(file, 'the old value, which is long enough');
    for (const name of ['shared', 'earlier', 'private']) await shoal(`secret create ${name} FILE`);
    await create('app', '--mode global --secret source=shared,target=password');
    await create('office', '--constraint node.hostname==node1 --secret private');
    await create(
      'till',
      '--constraint node.hostname==node2 --secret earlier --label shoal.volumes=pinned --mount src=data,dst=/mnt',
    );
    await shoal(`backup setup --password-file FILE ${folder}/first`);
    await shoal('service rm till');

    await lab.dockerMust('node1', 'node', 'rm', '--force', 'node3');
    await until('status notes the removal', EVENT_TIMEOUT_MS, isNoted);
    const listTitles = (text: string) => text.match(/(?<=^ {2})\w.*/gm);
    t.strictSame(listTitles((await shoal('node exposure node3')).stdout), ['secret shared']);
    const { stdout, stderr } = await shoal('node rm --force node2');
    t.equal(stdout, 'node2\n');
    t.strictSame(listTitles(stderr), [
      'secret earlier',
      'secret shared',
      `backup repository ${folder}/first`,
    ]);

    writeFileSync(file, 'the new value, which is long enough');
    for (const [line] of stderr.matchAll(/(?<=^ {4}shoal )[^#\n]+/gm))
      await shoal(line.trim().replace('NEW_REPOSITORY', `${folder}/second`));
    await until('the task has the new secret', EVENT_TIMEOUT_MS, () =>
      shoal('service exec app -- cat /run/secrets/password').then(
        ({ stdout }) => stdout.includes('the new value'),
        () => false,
      ),
    );
    await until('the note ends', EVENT_TIMEOUT_MS, async () => !(await isNoted()));
    await t.rejects(shoal('https revoke Shop.test'), /ordered no certificate for shop\.test/);
    t.match((await shoal('https revoke')).stdout, /^NAME +REVOKED/);
  },
);
