import t from 'tap';
import { Timeline } from '../../../../src/agent/swarm/timeline.ts';
import { findStaleAddresses } from '../../../../src/health/problems/node/stale-address-watch.ts';
import type { NetworkId } from '../../../../src/model/swarm-model.ts';
import { Netns } from '../../../e2e/support/netns.ts';
import { skipUnless } from '../../../support/prerequisites.ts';

const networkId = 'net' as NetworkId;
const service = (name: string, last: number) => ({
  name,
  virtualIps: [{ networkId, address: `10.0.1.${last}/24` }],
});

t.test(
  'a task that sends to a removed virtual IP is found',
  { skip: skipUnless('lab') },
  async (t) => {
    const netns = await Netns.make(t);
    const sh = (line: string) => netns.must(['bash', '-ec', line]);
    await sh(
      'ip link add eth0 type veth peer name eth1; ip address add 10.0.1.9/24 dev eth0; ip link set eth0 up; ip link set eth1 up',
    );
    const timeline = new Timeline(false);
    const swarm = {
      timeline,
      assignments: { tasks: [{ id: 'front', createdAtMs: 0 }] },
      attachments: {
        list: () => [
          { saved: { networkId }, assigned: { service: { taskId: 'front' } }, netns: netns.path },
        ],
      },
    };
    const find = (laterMs: number) =>
      findStaleAddresses(swarm as never, performance.now() + laterMs)?.map(
        ({ task, server, address }) => `${task} ${server} ${address}`,
      );
    await sh('echo >/dev/udp/10.0.1.2/9');
    timeline.onServices([service('api', 2), service('idle', 3)], [service('api', 2)]);
    t.equal(find(60_000), undefined, 'one service was updated, and the removed one has no client');
    timeline.onServices([service('api', 2)], [service('api', 4)]);
    t.equal(find(0), undefined, 'the client may still notice');
    t.strictSame(find(60_000), ['front api 10.0.1.2']);
    timeline.onServices([], [service('other', 2)]);
    t.equal(find(60_000), undefined, 'the address is in use again');
  },
);
