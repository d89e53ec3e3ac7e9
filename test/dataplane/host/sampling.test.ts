import t from 'tap';
import { egressItems } from '../../../src/dataplane/host/core/egress-items.ts';
import { firewallRules } from '../../../src/dataplane/services/kernel/core/firewall-rules.ts';

t.test('a kernel without limits or dynamic sets keeps its tables', async (t) => {
  const priorities = { noForwarding: 3, localDelivery: 2, egressReplies: 1 } as never;
  const family = {
    isV6: false,
    closedLinks: undefined,
    deliversByMark: false,
    priorities,
    programs: [],
    isolatedLinks: [],
  };
  for (const hasSampling of [true, false]) {
    const items = egressItems({
      subnet: '172.30.0.0/20',
      bridgeMac: '',
      hasSampling,
      reservedPorts: { tcp: [], udp: [] },
      families: [family],
    });
    const body = items.find((item) => item.kind === 'table')?.body ?? '';
    t.match(body, 'masquerade');
    t.equal(/limit|dynamic|@/.test(body), hasSampling);
    t.equal(firewallRules('ip', 'in', hasSampling).includes('limit'), hasSampling);
  }
});
