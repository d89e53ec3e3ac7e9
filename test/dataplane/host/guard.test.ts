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

for (const nftError of [undefined, 'Error: no support']) {
  const name = `a ${nftError ? 'broken' : 'missing'} nft is reported once, and iptables does not replace it`;
  t.test(name, { skip }, async (t) => {
    const tools = hideFirewallTools(t);
    tools.install(...IPTABLES);
    const broken = `#!/bin/sh\necho '${nftError}' >&2; exit 1`;
    if (nftError) writeFileSync(join(tools.path, 'nft'), broken, { mode: 0o755 });
    const agent = await (await makeSite(t)).startAgent({ PATH: tools.path }, false);
    const before = await agent.ask('list');
    t.strictSame(before.gap, nftError ? { nftError } : {});
    t.strictSame(before.problems, []);
    t.strictSame(messagesOf(before.log), ['nftables is missing']);
    t.strictSame(guardOf(before.items), ['inet shoal_guard missing']);

    if (nftError) tools.remove('nft');
    tools.install('nft');
    const log: { message: string }[] = [];
    // `log` causes no reconciliation, so the agent has to find the tool by itself.
    await until('the tool is found', 90_000, async () => {
      const answer = await agent.ask('log');
      log.push(...answer.log);
      return answer.gap === undefined;
    });
    const after = await agent.ask('list');
    t.strictSame(guardOf(after.items), ['inet shoal_guard present']);
    t.strictSame(after.problems, []);
    t.strictSame(messagesOf([...log, ...after.log]), ['nftables found']);
  });
}

t.test('tasks keep their egress while its table outlasts nft', { skip }, async (t) => {
  const tools = hideFirewallTools(t);
  tools.install('nft', ...IPTABLES);
  const site = await makeSite(t);
  let agent = await site.startAgent({ PATH: tools.path });
  const hasEgress = () => reaches(site.task, SERVER, 5);

  tools.remove('nft');
  await agent.ask('reserve 9090');
  for (const when of ['without nft', 'after a restart']) {
    const { gap, problems } = await agent.ask('list');
    t.strictSame([gap, problems], [{}, []], when);
    t.ok(hasEgress(), when);
    await agent.kill();
    agent = await site.startAgent({ PATH: tools.path });
  }

  shell(site.host, 'nft flush ruleset');
  const flushed = await agent.ask('list');
  t.strictSame([flushed.gap, flushed.problems], [{}, []]);
  t.equal(shell(site.host, 'sysctl -n net.ipv4.conf.eth0.forwarding').trim(), '0');

  tools.install('nft');
  await until('the tables return', 60_000, () => reaches(site.task, SERVER));
  t.strictSame((await agent.ask('list')).problems, []);
});
