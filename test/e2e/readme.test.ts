import { copyFileSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t, { type Test } from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { labRunDir } from '../../src/base/io/run-directory.ts';
import type { TaskJson } from '../../src/cli/client/docker-json.ts';
import { counted, type Overview } from '../../src/health/problems/index.ts';
import { hideFirewallTools } from '../support/hidden-firewall.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { labFolder, scratch, TestLab } from './support/lab.ts';
import { must, run } from './support/process.ts';

/** The first commands of the README, and what a host task of that lab can see. */

const skip = skipUnless('lab', 'curl');
const ANSWER = /^Hello from task (hi\.\d) on (node\d)\. Your address is ([\d.]+)\.\n$/;

t.test("the README's first commands", { skip }, async (t) => {
  const readme = readFileSync(join(packageRoot(), 'README.md'), 'utf8');
  const [up = '', connect = '', create = '', curl = '', shown = '', status = '', summary = ''] = (
    readme.split('```')[1] ?? ''
  )
    .split('\n')
    .slice(1)
    // The script `lab` builds, then runs this command.
    .map((line) => line.replace(/^# npm run (?:-s )?lab --/, 'bin/shoal lab').replace(/^# /, ''));
  const [down = 'false'] = /shoal lab down.*/.exec(readme) ?? [];

  // A built clone and a Node that only root can reach, as in /root.
  const lab = new TestLab(labFolder(t));
  const clone = dirname(lab.dir);
  const parts = ['bin', 'build', 'dist', 'package.json'].map((name) => join(packageRoot(), name));
  await must(['cp', '-r', ...parts, clone]);
  await must(['chmod', '-R', 'go-rwx', clone]);
  symlinkSync(join(packageRoot(), 'node_modules'), join(clone, 'node_modules'));
  mkdirSync(join(clone, '.shoal'));
  mkdirSync(lab.dir);
  symlinkSync(lab.dir, join(clone, '.shoal/lab'));
  mkdirSync(join(clone, 'node/bin'), { recursive: true });
  copyFileSync(process.execPath, join(clone, 'node/bin/node'));
  symlinkSync(join(process.execPath, '../../lib'), join(clone, 'node/lib'));
  // The README's prerequisites include no firewall tool.
  const tools = hideFirewallTools(t);
  const shell = (line: string) =>
    run(['sh', '-c', `cd ${clone}; umask 077; ${line}`], {
      // Unlike the test runner, a newcomer does not declare the machine's Node supported.
      env: { PATH: `${clone}/node/bin:${tools.path}`, SHOAL_SUPPORTED_NODE: '' },
      timeoutMs: 120_000,
    });

  t.match(await shell(up), { code: 0 });
  const inLab = (line: string) => shell(`${connect}\n${line}`);
  const created = await inLab(create);
  t.match(created, { code: 0 });
  t.notMatch(created.stderr, /warning/i);

  /** Compares the status with the README's, and returns the codes of its notes. */
  const checkStatus = async (t: Test) => {
    const { code, stdout } = await inLab(status);
    t.equal(code, 0);
    const { problems } = JSON.parse((await inLab('shoal status --json')).stdout) as Overview;
    const notes = problems.length > 0 ? counted(problems.length, 'note') : 'no problems';
    t.equal(stdout, `${summary.replace('no problems', notes)}\n`);
    return problems.map((problem) => problem.code);
  };

  await t.test('without firewall tools the output is that of the README', async (t) => {
    t.equal(ANSWER.exec((await inLab(curl)).stdout)?.[3], ANSWER.exec(`${shown}\n`)?.[3]);
    const codes = await checkStatus(t);
    t.strictSame(codes, ['data_port_open']);
  });

  if (!skipUnless('nft'))
    await t.test('with nftables the status is that of the README too', async (t) => {
      tools.install('nft');
      for (const { name } of lab.lab.nodes)
        await until(`${name} has its rules`, 90_000, async () => {
          return (await lab.shoal(name, 'host', 'show')).code === 0;
        });
      t.strictSame(await checkStatus(t), []);
    });

  await t.test("every node answers with task, node and the client's address", async (t) => {
    t.match(`${shown}\n`, ANSWER);
    t.equal(ANSWER.exec((await inLab(curl)).stdout)?.[3], ANSWER.exec(`${shown}\n`)?.[3]);
    const nodes = (await lab.call('node1', 'GET', '/nodes')) as {
      ID: string;
      Description: { Hostname: string };
    }[];
    const tasks = (await lab.call('node1', 'GET', '/tasks')) as TaskJson[];
    const placed = tasks.map(
      ({ Slot, NodeID }) =>
        `hi.${Slot} ${nodes.find(({ ID }) => ID === NodeID)?.Description.Hostname}`,
    );
    const client = await lab.addHost(t, '10.213.0.200/16');
    for (const { name, address } of lab.lab.nodes) {
      const seen = new Set<string>();
      await until(`three tasks answer on ${name}`, 30_000, async () => {
        const text = await client.must(['curl', '-sm5', `${address}:8080/etc/shadow`]);
        seen.add(ANSWER.exec(text)?.slice(1).join(' ') ?? text);
        return seen.size >= 3;
      });
      t.strictSame([...seen].sort(), placed.map((task) => `${task} 10.213.0.200`).sort(), name);
    }
  });

  await t.test(
    'the responder ends on its stop signal, and needs no file of the host',
    async (t) => {
      // The default of a Node that was built for a folder in /root.
      const flags = ['--env-add', `OPENSSL_CONF=${clone}/openssl.cnf`, '--update-parallelism', '0'];
      t.match(await lab.shoal('node1', 'service', 'update', ...flags, 'hi'), { code: 0 });
      const tasks = (await lab.call('node1', 'GET', '/tasks')) as TaskJson[];
      const ended = { Status: { State: 'shutdown', ContainerStatus: { ExitCode: 0 } } };
      t.match(
        tasks.filter(({ DesiredState }) => DesiredState === 'shutdown'),
        [ended, ended, ended],
      );
    },
  );

  await t.test('it runs as nobody', async (t) => {
    t.match(await lab.shoal('node1', 'service', 'exec', 'hi', 'id', '-u'), { stdout: /^65534\n$/ });
  });

  t.match(await inLab(down), { code: 0 });
});

t.test(
  "a root task sees none of its agent's files, also after a restart",
  { skip: skipUnless('lab', 'docker', 'openssl') },
  async (t) => {
    const etc = scratch(t);
    const file = (name: string) => join(etc, name);
    await must([
      ...['openssl', 'req', '-x509', '-newkey', 'ed25519', '-nodes', '-subj', '/CN=test'],
      ...['-keyout', file('key.pem'), '-out', file('cert.pem')],
    ]);
    const tls = { 'tls-key': file('key.pem'), 'tls-cert': file('cert.pem') };
    const config = { ...tls, 'tls-ca': file('cert.pem'), 'tls-address': '127.0.0.1:2376' };
    writeFileSync(file('agent.json'), JSON.stringify(config));
    const extraFlags = ['--config', file('agent.json')];
    const lab = await TestLab.up(t, { nodes: 1, extraFlags });
    const { dataDir } = lab.lab.node('node1');
    const runDir = labRunDir(dataDir);
    const user = ['--name', 'spy', '--user', 'root', '-p', '8080:80'];
    await lab.shoal('node1', 'service', 'create', ...user, 'host', 'sleep', '600');
    const id = await lab.dockerMust('node1', 'service', 'ps', '-q', '--no-trunc', 'spy');
    const find = ['find', dataDir, etc, '/run/shoal-lab', '-mindepth', '1'];
    const seen = () => lab.dockerMust('node1', 'exec', `spy.1.${id}`, ...find);
    t.equal(await seen(), file('cert.pem'));

    await lab.lab.signalAgent('node1', 'SIGTERM');
    await lab.lab.startAgent('node1', { driver: 'auto', logLevel: 'info', extraFlags });
    t.equal(await until('exec', 30_000, () => seen().catch(() => undefined)), file('cert.pem'));
    t.match(
      await must(['find', dataDir, etc, `${runDir}`]),
      /identity\.json[\s\S]*key\.pem[\s\S]*\/run\/shoal-lab\/\w+\/proxy\/.*sock/,
    );
  },
);
