import t from 'tap';
import { inNetnsOrHere } from '../../../src/dataplane/io/index.ts';
import { Underlays } from '../../../src/dataplane/kernel/io/underlays.ts';
import { Netns } from '../../e2e/support/netns.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const VTEPS = Array.from({ length: 40 }, (_, i) => `10.9.0.${10 + i}`);

t.test(
  'routes that change without an event are found in turn',
  { skip: skipUnless('root') },
  async (t) => {
    const netns = await Netns.make(t);
    const on = (line: string) => netns.must(['sh', '-ec', line]);
    await on(
      'ip link add eth0 type veth; ip address add 10.9.0.1/24 dev eth0; ip link set eth0 up',
    );
    const lowerMtu = (bytes: number) => on(`ip route replace 10.9.0.0/25 dev eth0 mtu ${bytes}`);
    // No program is attached.
    const programs = { maps: { underlays: new Map() }, filter() {} };
    const host = { want: async () => {}, release() {} };
    const underlays = inNetnsOrHere(
      netns.path,
      () => new Underlays(programs as never, host as never, () => {}),
    );
    t.teardown(() => underlays.close());
    const mtus = () => new Set(VTEPS.map((address) => underlays.routeTo(address)?.mtuBytes));
    const refresh = (isAffected = (_: string) => false) =>
      underlays.refresh(new Set(VTEPS), isAffected);
    t.same(mtus(), new Set([1500]));

    await lowerMtu(1400);
    t.same(
      [1, 2, 3, 4].map(() => refresh().size),
      [16, 16, 8, 0],
    );
    t.same(mtus(), new Set([1400]));

    await lowerMtu(1300);
    t.equal(refresh(() => true).size, VTEPS.length, 'affected routes do not wait for their turn');
    t.same(mtus(), new Set([1300]));
  },
);
