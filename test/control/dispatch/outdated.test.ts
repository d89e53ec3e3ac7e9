import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { PROTOCOL_VERSION } from '../../../src/model/protocol-version.ts';
import { until } from '../../support/until.ts';
import { useVirtualClock } from '../../support/virtual-clock.ts';
import { nodeId, REGISTRATION } from '../support.ts';
import { Cluster, DISPATCH_WAIT } from './cluster-support.ts';

const runs = (engineVersion: string, featureLevel: number) => ({
  registration: () => ({
    ...REGISTRATION,
    description: { ...REGISTRATION.description, engineVersion, featureLevel },
  }),
});

t.test(
  'an outdated agent gets no session and no reason to leave, and its version is recorded once',
  async (t) => {
    useVirtualClock(t, { hasRealIo: true });
    await Cluster.run(1, async (cluster) => {
      const [known, unknown, previous] = [nodeId('a'), nodeId('b'), nodeId('c')];
      for (const id of [known, previous]) cluster.join(id);
      cluster.log.commit({ kind: 'node_observe', nodeId: known, observation: { state: 'down' } });
      const sessions = [
        await cluster.agent(known, runs('0.6.0', 9)),
        await cluster.agent(unknown, runs('0.6.0', 9)),
      ];
      const ends: unknown[] = [];
      for (const session of sessions) session.onEnd((end) => ends.push(end));
      const served = await cluster.agent(previous, runs('0.9.0', PROTOCOL_VERSION - 1));
      await until('the previous release is served', DISPATCH_WAIT, () => served.connected);
      const row = () => cluster.log.state.row('node', known);
      await until(
        'the version is recorded',
        DISPATCH_WAIT,
        () => row()?.description.engineVersion === '0.6.0',
      );
      const { length } = cluster.log;
      await sleep(30_000);
      t.strictSame([ends, row()?.state, cluster.log.length], [[], 'down', length]);
      t.strictSame(
        sessions.map(({ tables }) => tables),
        [undefined, undefined],
      );

      cluster.log.commit({ kind: 'node_remove', nodeId: known, force: true });
      await sleep(10_000);
      t.strictSame(ends, ['removed'], 'unless a user removes its node');
    });
  },
);
