import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { Topology } from './support/topology.ts';

const skip = skipUnless('lab', 'nft');
const PUBLIC = '203.0.113.101';

t.test('doctor blames no firewall behind a NAT without hairpinning', { skip }, async (t) => {
  const lab = await Topology.build(t, { sites: { router: { nodes: ['a'] } } });
  const rule = `ip daddr ${PUBLIC} dnat to ${lab.address('a')}`;
  await lab.nft(
    'router',
    `table ip one { chain in { type nat hook prerouting priority -100; ${rule}; }; }`,
  );
  await lab.startAgents();
  await lab.init({ AdvertiseAddr: PUBLIC });
  const create = ['service', 'create', '--name=web', '-p8080:8080', 'host', 'shoal', 'hello'];
  t.has(await lab.shoal('a', ...create), { code: 0 });
  t.match(await lab.shoal('a', 'doctor'), { code: 0, stdout: '0 failures, 0 warnings' });
});
