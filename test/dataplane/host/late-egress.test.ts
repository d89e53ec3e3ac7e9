import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { hideFirewallTools } from '../../support/hidden-firewall.ts';
import { findProgram, skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';
import { makeSite, reaches, shell } from './site.ts';

const skip = skipUnless('root', 'nft', 'sysctl', 'ping');
const [CLIENT, SERVER] = ['192.0.2.2', '10.1.0.2'];

/** An nft that refuses the restrictions, as on a kernel without the family `bridge`. */
const WITHOUT_REACH = `#!/bin/sh
  input=$(cat); case $input in *shoal_reach*) exit 1;; esac; echo "$input" | ${findProgram('nft')} "$@"`;

const textsOf = ({ reachProblems }: { reachProblems: { text: string }[] }) =>
  reachProblems.map(({ text }) => text);

t.test('a restricted task gets its rules before its late egress', { skip }, async (t) => {
  const tools = hideFirewallTools(t);
  const site = await makeSite(t);
  const agent = await site.startAgent({ PATH: tools.path, IS_LATE: '1' });
  const countLinks = () => shell(site.task, 'ip -o link').trim().split('\n').length;
  const linkCount = countLinks();
  await agent.ask(`reach enforce ${SERVER}`);
  t.strictSame(textsOf(await agent.ask('retry')), [], 'the warning about the tools covers it');

  writeFileSync(join(tools.path, 'nft'), WITHOUT_REACH, { mode: 0o755 });
  t.strictSame(textsOf(await agent.ask('retry')), [
    'tasks of service 1st-api have no egress, because its shoal.reach cannot be enforced',
  ]);
  t.equal(countLinks(), linkCount);

  // This nft records how many ports exist after it has loaded the restriction.
  const record = join(site.dataDir, 'ports');
  const nft = `#!/bin/sh
    input=$(cat); echo "$input" | ${findProgram('nft')} "$@" || exit
    case $input in *shoal_reach*) ip -o link | grep -c 'shoal-o[0-9]' >>${record};; esac; exit 0`;
  writeFileSync(join(tools.path, 'nft'), nft, { mode: 0o755 });
  await agent.ask('retry');
  await until(
    'the task has egress',
    60_000,
    () => existsSync(record) && reaches(site.task, SERVER),
  );
  t.match(readFileSync(record, 'utf8'), /^(?:0\n){2,}$/, 'no load found a port');
  t.notOk(reaches(site.task, CLIENT));
  t.strictSame(textsOf(await agent.ask('retry')), []);
});

t.test('late egress skips a task with a port, and needs no audit rules', { skip }, async (t) => {
  const tools = hideFirewallTools(t);
  writeFileSync(join(tools.path, 'nft'), WITHOUT_REACH, { mode: 0o755 });
  const site = await makeSite(t);
  const env = { PATH: tools.path, IS_LATE: '1' };
  const agent = await site.startAgent(env);
  await agent.ask('reach audit none');
  t.strictSame(textsOf(await agent.ask('retry')), []);
  t.ok(reaches(site.task, SERVER, 5));

  await agent.kill();
  shell(site.task, 'ip link set eth0 down; ip link set eth0 name wan address 02:00:00:00:00:01');
  await (await site.startAgent(env)).ask('retry');
  t.equal(shell(site.host, 'ip -o link | grep -c "shoal-o[0-9]"').trim(), '1');
});

t.test('a service whose current rules cannot be loaded is named', { skip }, async (t) => {
  const tools = hideFirewallTools(t);
  tools.install('nft');
  const site = await makeSite(t);
  const agent = await site.startAgent({ PATH: tools.path });
  const named = [
    'the current shoal.reach of service 1st-api is not enforced, so its tasks may reach more than it allows (nft: not found: install nftables)',
  ];
  await agent.ask('reach enforce any');
  tools.remove('nft');
  t.strictSame(textsOf(await agent.ask('list')), [], 'its rules are still in force');
  t.strictSame(textsOf(await agent.ask('reach enforce none')), named);
  t.ok(reaches(site.task, SERVER, 5));
  t.strictSame(textsOf(await agent.ask('reach enforce any')), [], 'the change is undone');
  shell(site.host, 'nft delete table inet shoal_reach');
  t.strictSame(textsOf(await agent.ask('list')), named, 'the table is deleted');

  await agent.ask('reach enforce none');
  tools.install('nft');
  await until('nft is found', 60_000, async () => (await agent.ask('log')).gap === undefined);
  t.strictSame(textsOf(await agent.ask('list')), []);
  t.notOk(reaches(site.task, SERVER));
});
