import t from 'tap';
import { describeFirewallGap } from '../../../src/agent/swarm/firewall-gap.js';
import { severityOf } from '../../../src/model/problem-codes.js';

const EXPOSED =
  'so tasks can forge overlay traffic through the data port, unpublished ports are open on the ingress network, and tasks have no egress';

t.test('only an isolated lab gets a note, and every node is told what is exposed', async (t) => {
  for (const [name, isLab, hasDefaultRoute, severity] of [
    ['a real host', false, true, 'warning'],
    ['an air-gapped host', false, false, 'warning'],
    ['a lab with an uplink', true, true, 'warning'],
    ['an isolated lab', true, false, 'note'],
  ] as const) {
    const problem = describeFirewallGap('not_installed', { isLab, hasDefaultRoute });
    t.equal(severityOf(problem), severity, name);
    t.equal(problem.code, 'data_port_open');
    t.equal(problem.text, `neither nftables nor iptables is installed, ${EXPOSED}`);
    t.match(problem.remedy, /install the package nftables/);
  }
});

t.test('a host whose nft does not work is told to install iptables', async (t) => {
  t.strictSame(describeFirewallGap('nft_unusable', { isLab: false, hasDefaultRoute: true }), {
    code: 'data_port_open',
    text: `nft cannot load rules and iptables is not installed, ${EXPOSED}`,
    remedy: 'install the package iptables; the agent applies its rules within a minute',
  });
});
