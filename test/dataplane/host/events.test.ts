import t from 'tap';
import { type HostEvent, watchHost } from '../../../src/dataplane/host/io/events.ts';
import { inNetnsOrHere } from '../../../src/dataplane/io/index.ts';
import { Netns } from '../../e2e/support/netns.ts';
import { EVENT_TIMEOUT_MS } from '../../e2e/support/process.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';

for (const [state, count] of [
  ['stale', 0],
  ['permanent', 1],
] as const)
  t.test(`the kernel drops a ${state} neighbour`, { skip: skipUnless('root') }, async (t) => {
    const netns = await Netns.make(t);
    const on = (line: string) => netns.must(['sh', '-ec', line]);
    await on(`ip link add eth0 type veth; ip link set eth0 addrgenmode none up
      ip neighbor add 10.9.0.2 lladdr 02:00:00:00:00:02 nud ${state} dev eth0`);
    const events: HostEvent[] = [];
    t.teardown(inNetnsOrHere(netns.path, () => watchHost((event) => events.push(event))));
    // A new MAC empties the cache as the garbage collector does. The event of the rule follows all others.
    await on('ip link set eth0 address 02:00:00:00:00:01; ip rule add priority 7 table 7');
    await until('the last event', EVENT_TIMEOUT_MS, async () =>
      events.some(({ kind }) => kind === 'rules'),
    );
    t.equal(events.filter((event) => 'isPart' in event).length, count);
  });
