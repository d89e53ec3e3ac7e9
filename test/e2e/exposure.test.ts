import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { issue } from '../support/certificates.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';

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
    const values = { shared: 1, earlier: 2, private: 3, copy: 2 };
    for (const [name, value] of Object.entries(values)) {
      writeFileSync(file, `the old value ${value}, which is long enough`);
      await shoal(`secret create ${name} FILE`);
    }
    await create('app', '--mode global --secret source=shared,target=password');
    await create('office', '--constraint node.hostname==node1 --secret private --secret copy');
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
      'secret copy, with a value from the secret earlier',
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

t.test(
  'a wildcard key on an untrusted node is noted, and listed for every name that it serves',
  { skip: skipUnless('lab', 'openssl', 'caddy'), timeout: 200_000 },
  async (t) => {
    const lab = await TestLab.up(t, { nodes: 2 });
    const folder = scratch(t);
    const shoal = async (line: string) => {
      const result = await lab.shoal('node1', ...line.split(' '));
      if (result.code !== 0) throw new Error(`${line}: ${result.stderr}`);
      return result.stdout + result.stderr;
    };
    const isNoted = async () =>
      JSON.stringify(await lab.call('node1', 'GET', '/shoal/v1/problems')).includes('key_shared');
    for (const [name, host] of Object.entries({ wide: '*', own: 'shop', fresh: 'payroll' })) {
      const { certificate, key } = issue(folder, name, { names: [`${host}.example.test`] });
      writeFileSync(join(folder, name), certificate + key);
      await shoal(`secret create ${name} ${join(folder, name)}`);
    }
    await shoal('node update --label-add shoal.untrusted=true node2');
    await shoal('network create -d overlay sites');
    const create = (name: string, node: string) =>
      shoal(
        `service create -d --name ${name} --network sites --constraint node.hostname==${node} --label shoal.http.host=${name}.example.test --label shoal.http.certificate=wide host shoal hello 80`,
      );
    const replace = (name: string, secret: string) =>
      shoal(`service update -d --label-add shoal.http.certificate=${secret} ${name}`);
    const report = () => shoal('node exposure node2');

    t.match(await create('shop', 'node2'), /untrusted node node2, .* valid for \*\.example\.test/);
    t.notOk(await isNoted(), 'no other name is served yet');
    t.notMatch(await create('payroll', 'node1'), 'untrusted');
    await until('status notes the key', EVENT_TIMEOUT_MS, isNoted);
    await until('the proxy has the key', EVENT_TIMEOUT_MS, async () =>
      (await report()).includes('certificate of shop'),
    );
    t.notMatch(await replace('shop', 'own'), 'untrusted');
    await until('the note ends', EVENT_TIMEOUT_MS, async () => !(await isNoted()));
    t.match(await report(), /certificate of payroll.*\n.*\n.*certificate=SECRET payroll\n/);
    await replace('payroll', 'fresh');
    t.notMatch(await report(), 'payroll');
    t.match(await report(), '    shoal secret rm wide\n');
  },
);
