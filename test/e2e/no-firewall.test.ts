import { readFileSync } from 'node:fs';
import t, { type Test } from 'tap';
import { findProxies, isRunning } from '../../src/data-process/processes.ts';
import type { Overview } from '../../src/health/problems/index.ts';
import { hideFirewallTools, IPTABLES } from '../support/hidden-firewall.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { shoalArgv, TestLab } from './support/lab.ts';

const skip = skipUnless('lab', 'nft', 'iptables', 'curl');
const TEXT = 'nftables is not installed, so the node cannot isolate tasks, and starts none';

/** Starts a lab's node without firewall programs, and two services with published ports. */
async function startHost(t: Test) {
  const tools = hideFirewallTools(t);
  const command = ['env', `PATH=${tools.path}`, ...shoalArgv];
  const lab = await TestLab.up(t, { nodes: 1, command });
  const shoal = (...args: string[]) => lab.on('node1', ...shoalArgv, ...args);
  // Each task listens on a port that it does not publish.
  const both = [
    '--user=root',
    'host',
    'sh',
    '-c',
    '"$@" hello 81 & exec "$@" hello 80',
    'sh',
    ...shoalArgv,
  ];
  const ports = ['-p', '8080:80', '-p', '8053:53/udp'];
  await shoal('service', 'create', '--name', 'open', ...ports, ...both);
  await shoal('service', 'create', '--name', 'peer', '-p', '8082:80', ...both);

  const listProblems = async () =>
    (JSON.parse(await shoal('status', '--json')) as Overview).problems
      .filter(({ severity, code }) => severity !== 'note' || code === 'data_port_open')
      .map(({ code, severity, summary, remedy }) => ({ code, severity, summary, remedy }));
  const listFindings = async () =>
    (await lab.shoal('node1', 'doctor')).stdout.match(/^(?:WARNING|FAILURE).*/gm) ?? [];
  const listLogged = () =>
    readFileSync(lab.lab.node('node1').logFile, 'utf8')
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
      .filter(({ level }) => level === 'warn' || level === 'error')
      .map(({ msg }) => msg);
  const hasEgressLink = async (service: string) =>
    /inet 172\./.test(await shoal('service', 'exec', service, '--', 'ip', '-4', 'address'));
  const [, address] =
    /inet (10\.[\d.]+)/.exec(await shoal('service', 'exec', 'open', '--', 'ip', '-4', 'address')) ??
    [];
  const reachesUnpublished = async () => {
    const curl = ['curl', '-sm2', `${address}:81`];
    return (await lab.shoal('node1', 'service', 'exec', 'peer', '--', ...curl)).code === 0;
  };

  return {
    command,
    tools,
    lab,
    shoal,
    listProblems,
    listFindings,
    listLogged,
    hasEgressLink,
    reachesUnpublished,
  };
}

t.test('a lab without nftables has a note, until that is installed', { skip }, async (t) => {
  const {
    tools,
    lab,
    shoal,
    listProblems,
    listFindings,
    listLogged,
    hasEgressLink,
    reachesUnpublished,
  } = await startHost(t);
  const reach = ['--label', 'shoal.reach=host:8080'];
  await shoal('service', 'create', '--name', 'closed', ...reach, 'host', 'sleep', '600');

  t.match(await listProblems(), { length: 1, 0: { code: 'data_port_open', severity: 'note' } });
  t.strictSame(await listFindings(), []);
  t.strictSame(listLogged(), ['nftables is missing']);
  t.equal((await lab.shoal('node1', 'host', 'show')).code, 1);
  await until('the unpublished port is open', 30_000, reachesUnpublished);
  t.equal(await hasEgressLink('open'), false);

  tools.install('nft');
  await until('the note ends', 90_000, async () => (await listProblems()).length === 0);
  await until('the unpublished port is closed', 30_000, async () => !(await reachesUnpublished()));
  for (const service of ['open', 'peer'])
    await until(`${service} has egress`, 30_000, () => hasEgressLink(service));
  t.match(await lab.on('node1', 'nft', 'list', 'tables'), /shoal_guard[\s\S]*shoal_proxy/);
  t.match(await lab.on('node1', 'curl', '-sm5', `${lab.address('node1')}:8080`), /^Hello/);
  t.strictSame(await listFindings(), []);
  await until('the restricted task has its link', 30_000, () => hasEgressLink('closed'));
  const reachesPort = async (port: number) => {
    const curl = ['curl', '-sm5', `${lab.address('node1')}:${port}`];
    return (await lab.shoal('node1', 'service', 'exec', 'closed', '--', ...curl)).code === 0;
  };
  await until('it reaches what its label allows', 30_000, () => reachesPort(8080));
  t.equal(await reachesPort(8082), false);
  t.equal(listLogged().length, 1);
  t.equal((await lab.shoal('node1', 'host', 'show')).code, 0);

  tools.remove('nft');
  await shoal('service', 'update', '--label-add', 'shoal.reach=none', 'closed');
  await until('the unrestricted service is named', 30_000, async () =>
    (await listProblems()).some(
      ({ code, summary }) => code === 'policy_unenforced' && summary.includes('service closed'),
    ),
  );
});

t.test('a real host starts tasks only while it has nftables', { skip }, async (t) => {
  const tools = hideFirewallTools(t);
  tools.install(...IPTABLES);
  // Without the lab's variable the agent behaves as on a real host.
  const command = ['env', '-u', 'SHOAL_LAB_NODE', `PATH=${tools.path}`, ...shoalArgv];
  const lab = await TestLab.up(t, { nodes: 1, command });
  const shoal = (line: string) => lab.shoal('node1', ...line.split(' '));
  const untilOutput = (line: string, wanted: RegExp) =>
    until(`${line} prints ${wanted}`, 60_000, async () => wanted.test((await shoal(line)).stdout));

  await shoal('service create --detach --name web -p 8080:8080 host shoal hello');
  await untilOutput('service ps --no-trunc web', /Pending.*no suitable node/);
  const { problems } = JSON.parse((await shoal('status --json')).stdout) as Overview;
  t.match(
    problems.filter(({ severity }) => severity === 'failure'),
    { length: 1, 0: { summary: `node1: ${TEXT}`, remedy: /^install the package nftables/ } },
  );
  t.equal((await shoal('status --check')).code, 1);
  t.notMatch(await lab.on('node1', 'iptables-save'), 'SHOAL', 'iptables does not replace it');

  tools.install('nft');
  await untilOutput('service ps web', /Running +Running/);
  await until(
    'the host is healthy',
    60_000,
    async () => (await shoal('status --check')).code === 0,
  );
  t.match(await lab.on('node1', 'nft', 'list', 'tables'), 'shoal_guard');

  tools.remove('nft');
  await untilOutput('status', /nftables is not installed/);
  const hello = await lab.on('node1', 'curl', '-sm5', `${lab.address('node1')}:8080`);
  t.match(hello, /^Hello/, 'a running task stays');
});

for (const restartsAgent of [false, true]) {
  const lost = restartsAgent ? 'both processes' : 'the data process';
  t.test(`tasks still get their egress after a crash of ${lost}`, { skip }, async (t) => {
    const { command, tools, lab, hasEgressLink } = await startHost(t);
    const { dataDir } = lab.lab.node('node1');
    if (restartsAgent) await lab.lab.stopAgent('node1', 'SIGKILL');
    const { pid } = findProxies(dataDir).find(isRunning)!;
    process.kill(pid, 'SIGKILL');
    await until('another data process runs', 60_000, () =>
      findProxies(dataDir).some((one) => one.pid !== pid && isRunning(one)),
    );
    if (restartsAgent) await lab.lab.startAgent('node1', { command });
    tools.install('nft');
    await t.resolves(
      until('the task has egress', 90_000, () => hasEgressLink('open').catch(() => false)),
    );
  });
}
