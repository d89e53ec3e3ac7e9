import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { hideFirewallTools, IPTABLES } from '../../support/hidden-firewall.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';
import { makeSite, reaches, shell } from './site.ts';

const skip = skipUnless('root', 'nft', 'iptables', 'sysctl', 'ping');
const SERVER = '10.1.0.2';

const messagesOf = (log: { message: string }[]) => log.map(({ message }) => message);
const guardOf = (items: { owner: string; name: string; state: string }[]) =>
  items.filter(({ owner }) => owner === 'data port guard').map((one) => `${one.name} ${one.state}`);
const chains = (state: string) =>
  ['iptables', 'ip6tables'].map((program) => `${program} -t mangle SHOAL-GUARD ${state}`);

const textsOf = (problems: { problem: { text: string } }[]) =>
  problems.map(({ problem }) => problem.text);

for (const [nftError, programs, guard] of [
  [undefined, ['nft'], ['inet shoal_guard present']],
  [undefined, IPTABLES, chains('present')],
  ['Error: no support', IPTABLES, chains('present')],
] as const) {
  const name = `a ${nftError ? 'broken' : 'missing'} nft is reported once, until ${programs[0]} is found`;
  t.test(name, { skip }, async (t) => {
    const tools = hideFirewallTools(t);
    const broken = `#!/bin/sh\necho '${nftError}' >&2; exit 1`;
    if (nftError) writeFileSync(join(tools.path, 'nft'), broken, { mode: 0o755 });
    const agent = await (await makeSite(t)).startAgent({ PATH: tools.path }, false);
    const before = await agent.ask('list');
    t.strictSame(before.gap, { fallback: 'none', ...(nftError && { nftError }) });
    t.match(before.log[0].problem, nftError ?? 'neither nftables nor iptables');
    t.strictSame(before.problems, []);
    t.strictSame(messagesOf(before.log), ['no firewall tool']);
    t.strictSame(guardOf(before.items), chains('missing'));

    tools.install(...programs);
    const log: { message: string }[] = [];
    // `log` causes no reconciliation, so the agent has to find the tool by itself.
    await until('the tool is found', 90_000, async () => {
      const answer = await agent.ask('log');
      log.push(...answer.log);
      return answer.gap?.fallback !== 'none';
    });
    const after = await agent.ask('list');
    t.strictSame(guardOf(after.items), guard);
    t.strictSame(after.problems, []);
    t.strictSame(messagesOf([...log, ...after.log]), ['firewall tool found']);
  });
}

t.test('the remedy of a chain names the package that it lacks', { skip }, async (t) => {
  const tools = hideFirewallTools(t);
  tools.install(...IPTABLES);
  const site = await makeSite(t);
  const agent = await site.startAgent({ PATH: tools.path }, false);
  t.strictSame((await agent.ask('list')).problems, []);
  tools.remove('ip6tables-restore');
  shell(site.host, 'ip6tables -t mangle -F');
  const { gap, problems } = await agent.ask('list');
  t.strictSame(gap, { fallback: 'iptables' });
  t.strictSame(
    problems.map((one: { problem: { remedy: string } }) => one.problem.remedy),
    ['install iptables; the agent retries within a minute'],
  );
});

t.test('tasks keep their egress while its table outlasts the tools', { skip }, async (t) => {
  const tools = hideFirewallTools(t);
  tools.install('nft', ...IPTABLES);
  const site = await makeSite(t);
  let agent = await site.startAgent({ PATH: tools.path });
  const hasEgress = () => reaches(site.task, SERVER, 5);

  tools.remove('nft');
  t.strictSame((await agent.ask('list')).problems, [], 'nothing has to change yet');
  await agent.ask('reserve 9090');
  const { problems } = await agent.ask('list');
  t.equal(
    textsOf(problems)[0],
    'the table ip shoal_out (egress) cannot be updated (nft: not found: install nftables)',
  );
  t.equal(problems[0].problem.remedy, 'install nftables; the agent retries within a minute');
  t.ok(hasEgress(), 'without nft');

  tools.remove(...IPTABLES);
  for (const when of ['without any tool', 'after a restart']) {
    const { gap, problems } = await agent.ask('list');
    t.strictSame([gap, problems], [{ fallback: 'old_rules' }, []], when);
    t.ok(hasEgress(), when);
    await agent.kill();
    agent = await site.startAgent({ PATH: tools.path });
  }

  shell(site.host, 'nft flush ruleset');
  const flushed = await agent.ask('list');
  t.strictSame([flushed.gap, flushed.problems], [{ fallback: 'none' }, []]);
  t.equal(shell(site.host, 'sysctl -n net.ipv4.conf.eth0.forwarding').trim(), '0');

  tools.install(...IPTABLES);
  await until('iptables replaces the tables', 60_000, () => reaches(site.task, SERVER));
  t.strictSame((await agent.ask('list')).problems, []);
});
