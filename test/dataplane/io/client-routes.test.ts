import t from 'tap';
import { addClientRoutes } from '../../../src/dataplane/io/client-routes.ts';
import { configureLink } from '../../../src/dataplane/io/link.ts';
import { makeNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const skip = skipUnless('root');

const MAC = '02:53:48:4f:41:4c';

for (const [family, address, gateway] of [
  ['-4', '10.0.0.2', '169.254.94.74'],
  ['-6', 'fd00::2', 'fe80::9474'],
] as const)
  t.test(
    `sets the same routes, rules and neighbours as ip ${family}, also twice`,
    { skip },
    async (t) => {
      const [ours, theirs] = [makeNetns(t), makeNetns(t)];
      const cidr = `${address}/24`;
      for (const { ip, path } of [ours, theirs]) {
        ip('tuntap', 'add', 'eth0', 'mode', 'tap');
        await configureLink(path, { name: 'eth0', addresses: [cidr] });
      }
      for (let i = 0; i < 2; i++) await addClientRoutes(ours.path, 'eth0', cidr, MAC);
      for (const line of [
        `neigh replace ${gateway} lladdr ${MAC} dev eth0 nud permanent`,
        `route replace default via ${gateway} dev eth0 onlink src ${address} table 9474`,
        `rule add from ${address} to ${cidr} table main pref 9474`,
        `rule add from ${address} table 9474 pref 9475`,
      ])
        theirs.ip(family, ...line.split(' '));
      for (const show of ['rule', 'neigh', 'route show table 9474']) {
        const [a, b] = [ours, theirs].map(({ ip }) =>
          ip('-d', family, ...show.split(' ')).replace(' linkdown', ''),
        );
        t.equal(a, b, show);
      }
    },
  );

t.test('omits the link-local address on request', { skip }, async (t) => {
  const { ip, path } = makeNetns(t);
  ip('tuntap', 'add', 'eth0', 'mode', 'tap');
  await configureLink(path, { name: 'eth0', omitsLinkLocal: true });
  t.match(ip('-d', 'link', 'show', 'eth0'), /addrgenmode none/);
});
