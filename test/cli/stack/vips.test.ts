import t from 'tap';
import { planVipClaims } from '../../../src/cli/stack/vips.ts';

const PRESENT = {
  Spec: { Name: 'db' },
  Endpoint: { VirtualIPs: [{ Addr: '10.9.0.2/24', IPv6Addr: 'fd09::2/64' }] },
};

function plan(vips: Record<string, string>) {
  const wanted = Object.entries(vips).map(([name, vip]) => ({
    name,
    where: `services.${name}`,
    spec: { Labels: { 'shoal.vip': vip } },
  }));
  return wanted.map(planVipClaims([PRESENT as never], wanted));
}

t.test('conflicts are found before a deployment, and a VIP can move', async (t) => {
  t.strictSame(plan({ db: '10.9.0.2', web: '10.9.0.3' }), [[], []]);
  t.strictSame(plan({ web: '10.9.0.2', db: '10.9.0.3' }), [['db'], []]);
  t.throws(() => plan({ web: '10.9.0.2' }), /10.9.0.2 is the VIP of service db/);
  t.throws(() => plan({ web: 'fd09::2', db: '10.9.0.3' }), /fd09::2 is the VIP of service db/);
  t.throws(() => plan({ a: 'fd09::9', b: 'FD09::09' }), /also requested by service a/);
});
