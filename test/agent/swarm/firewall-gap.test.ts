import t from 'tap';
import { describeFirewallGap } from '../../../src/agent/swarm/firewall-gap.ts';
import { severityOf } from '../../../src/model/problem-codes.ts';

const EXPOSED =
  'so tasks can forge overlay traffic through the data port, unpublished ports are open on the ingress network, and tasks have no egress';

t.test('only an isolated lab gets a note, and every node is told what is exposed', async (t) => {
  for (const [name, isLab, hasDefaultRoute, severity] of [
    ['a real host', false, true, 'warning'],
    ['an air-gapped host', false, false, 'warning'],
    ['a lab with an uplink', true, true, 'warning'],
    ['an isolated lab', true, false, 'note'],
  ] as const) {
    const problem = describeFirewallGap({ fallback: 'none' }, { isLab, hasDefaultRoute });
    t.equal(severityOf(problem), severity, name);
    t.equal(problem.code, 'data_port_open');
    t.equal(problem.text, `neither nftables nor iptables is installed, ${EXPOSED}`);
    t.match(problem.remedy, /install the package nftables/);
  }
});

const HOST = { isLab: false, hasDefaultRoute: true };

t.test('a host whose nft does not work is told its error', async (t) => {
  t.strictSame(describeFirewallGap({ fallback: 'none', nftError: 'Error: no support' }, HOST), {
    code: 'data_port_open',
    text: `nft cannot load rules (Error: no support) and iptables is not installed, ${EXPOSED}`,
    remedy:
      'reinstall the package nftables, or install the package iptables if the kernel lacks nftables; the agent applies its rules within a minute',
  });
});

t.test('a host with only iptables gets a note', async (t) => {
  for (const [gap, cause] of [
    [{ fallback: 'iptables' }, 'nftables is not installed'],
    [{ fallback: 'iptables', nftError: 'Error' }, 'nft cannot load rules (Error)'],
  ] as const) {
    const problem = describeFirewallGap(gap, HOST);
    t.equal(severityOf(problem), 'note');
    t.equal(
      problem.text,
      `${cause}, so unpublished ports are open on the ingress network, to its tasks and to this host's users`,
    );
    t.match(problem.remedy, /install the package nftables/);
  }
});

t.test('a host whose rules have outlasted its tools is warned about changes', async (t) => {
  const problem = describeFirewallGap({ fallback: 'old_rules' }, HOST);
  t.equal(severityOf(problem), 'warning');
  t.match(problem.text, /is installed, so the remaining firewall rules cannot be updated/);
});
