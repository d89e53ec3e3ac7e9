import { rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { hideFirewallTools } from '../../support/hidden-firewall.js';
import { skipUnless } from '../../support/prerequisites.js';
import { until } from '../../support/until.js';
import { makeSite, shell } from './site.js';

const skip = skipUnless('root', 'nft', 'iptables', 'sysctl');
const IPTABLES = ['iptables', 'iptables-restore', 'ip6tables', 'ip6tables-restore'];

const messagesOf = (log: { message: string }[]) => log.map(({ message }) => message);
const guardOf = (items: { owner: string; name: string; state: string }[]) =>
  items.filter(({ owner }) => owner === 'data port guard').map((one) => `${one.name} ${one.state}`);
const chains = (state: string) =>
  ['iptables', 'ip6tables'].map((program) => `${program} -t mangle SHOAL-GUARD ${state}`);

for (const [gap, programs, guard] of [
  ['not_installed', ['nft'], ['inet shoal_guard present']],
  ['not_installed', IPTABLES, chains('present')],
  ['nft_unusable', IPTABLES, chains('present')],
] as const)
  t.test(`${gap} is reported once, and ends with ${programs[0]}`, { skip }, async (t) => {
    const tools = hideFirewallTools(t);
    if (gap === 'nft_unusable') symlinkSync('/bin/false', join(tools.path, 'nft'));
    const agent = await (await makeSite(t)).startAgent({ PATH: tools.path }, false);
    const before = await agent.ask('list');
    t.equal(before.gap, gap);
    t.strictSame(before.problems, []);
    t.strictSame(messagesOf(before.log), ['no firewall tool']);
    t.strictSame(guardOf(before.items), chains('missing'));

    tools.install(...programs);
    const log: { message: string }[] = [];
    // `log` causes no reconciliation, so the agent has to find the tool by itself.
    await until('the tool is found', 90_000, async () => {
      const answer = await agent.ask('log');
      log.push(...answer.log);
      return answer.gap === undefined;
    });
    const after = await agent.ask('list');
    t.strictSame(guardOf(after.items), guard);
    t.strictSame(after.problems, []);
    t.strictSame(messagesOf([...log, ...after.log]), ['firewall tool found']);
  });

t.test('the remedy of an item names the tool that it lacks', { skip }, async (t) => {
  for (const [programs, removed, tool] of [
    [['nft'], 'nft', 'nftables'],
    [IPTABLES, 'ip6tables-restore', 'ip6tables'],
  ] as const) {
    const tools = hideFirewallTools(t);
    tools.install(...programs);
    const site = await makeSite(t);
    const agent = await site.startAgent({ PATH: tools.path }, false);
    t.strictSame((await agent.ask('list')).problems, []);
    rmSync(join(tools.path, removed));
    shell(site.host, 'nft flush ruleset; ip6tables -t mangle -F');
    const { gap, problems } = await agent.ask('list');
    t.equal(gap, undefined);
    t.strictSame(
      problems.map((one: { problem: { remedy: string } }) => one.problem.remedy),
      [`install ${tool}; the agent retries within a minute`],
    );
  }
});
