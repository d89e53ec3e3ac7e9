/** Runs the leader's and the nodes' sides of a joint copy in this process, with copies that only take time. */
import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { canCopyJointly, listCopiedClusters } from '../../../src/features/backup/core/clusters.ts';
import { planReplicas } from '../../../src/features/backup/core/replicas.ts';
import { conductCopies } from '../../../src/features/backup/leader/joint-copy.ts';
import { Barriers } from '../../../src/features/backup/node/barriers.ts';
import { buildSwarm, mount, PINNED, type Sketch } from './support/swarm.ts';

const { signal } = new AbortController();

interface Copy {
  readonly stepMs: number;
  readonly failsAt?: number;
  readonly pauseMsMax?: number;
}

async function conduct(...copies: Copy[]) {
  const events: string[] = [];
  const uploaded = new AbortController();
  const members = copies.map(({ stepMs, failsAt, pauseMsMax = 60_000 }) => {
    const barriers = new Barriers();
    const copy = async () => {
      for (const [at, waitMsMax] of [60_000, 60_000, pauseMsMax].entries()) {
        await delay(stepMs);
        if (at === failsAt) throw new Error('injected');
        if (at === 2) events.push('pause');
        await barriers.meet(waitMsMax, signal);
      }
      events.push('resume');
      await delay(60_000, undefined, uploaded);
    };
    return { saving: copy(), advance: barriers.advance.bind(barriers) };
  });
  const joint = await conductCopies(members);
  uploaded.abort();
  await Promise.allSettled(members.map(({ saving }) => saving));
  return `${joint}: ${events.join(' ')}`;
}

t.test('no member resumes before all are paused, and one that fails holds nobody up', async (t) => {
  const [fast, slow] = [{ stepMs: 0 }, { stepMs: 20 }];
  t.equal(await conduct(fast, slow), 'true,true: pause pause resume resume');
  for (const failsAt of [0, 1, 2])
    t.equal(
      await conduct(fast, { stepMs: 5, failsAt }, slow),
      'true,false,true: pause pause resume resume',
    );
});

t.test('a member resumes at its limit, and is reported', async (t) => {
  t.equal(
    await conduct({ stepMs: 0, pauseMsMax: 0 }, { stepMs: 100 }),
    'false,true: pause resume pause resume',
  );
});

t.test('only the copied members of a declared cluster are paused together', async (t) => {
  const labels = { ...PINNED, 'shoal.cluster': 'kv' };
  const judge = (sketch: Sketch) => {
    const swarm = buildSwarm({ labels, nodes: ['a', 'b'], ...sketch });
    const specs = swarm.services().map(({ spec }) => spec);
    return listCopiedClusters(planReplicas(swarm, []), specs).map(canCopyJointly);
  };
  t.strictSame(judge({}), [true]);
  t.strictSame(judge({ labels: PINNED }), []);
  t.strictSame(judge({ labels: { ...labels, 'shoal.backup.in-place': '/' } }), []);
  const mounts = [mount('data{{.Task.Slot}}')];
  const nodes = ['a', 'a'];
  t.strictSame(judge({ nodes }), [], 'they share all data, which is one item');
  t.strictSame(judge({ nodes, mounts: [...mounts, mount('all', '/a')] }), [false], 'or some');
  t.strictSame(judge({ mounts, nodes: Array(8).fill('a') }), [true]);
  t.strictSame(judge({ mounts, nodes: Array(9).fill('a') }), [false]);
});
