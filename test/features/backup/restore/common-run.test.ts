import t from 'tap';
import type { Backup } from '../../../../src/features/backup/core/catalog.ts';
import { keyClusters } from '../../../../src/features/backup/core/clusters.ts';
import { planReplicas } from '../../../../src/features/backup/core/replicas.ts';
import {
  chooseByRun,
  explainMix,
} from '../../../../src/features/backup/restore/core/common-run.ts';
import { buildSwarm, PINNED } from '../support/swarm.ts';

/** `a3` is the backup of item `a` in run 3. */
const toBackups = (ids: string) =>
  ids
    .split(' ')
    .map((id) => ({ id, item: id[0], run: Number(id[1]), swarm: 's', era: 1, atMs: 0 }) as Backup);
const ALL = toBackups('a3 b3 c2 a2 b2 a1 b1');

t.test('one backup selects its run for all members, and never a later one', async (t) => {
  const choose = (id: string) =>
    chooseByRun(ALL, ['a', 'b', 'c'], toBackups(id)[0] as Backup).map((one) => one.id);
  t.strictSame(choose('b2'), ['a2', 'b2', 'c2']);
  t.strictSame(choose('b3'), ['a3', 'b3', 'c2']);
  t.throws(() => choose('a1'), /c has no backup as old as a1/);
});

t.test('backups of different runs are a mix, and the last complete run is named', async (t) => {
  t.equal(explainMix(ALL, toBackups('a2 b2 c2')), undefined);
  t.match(explainMix(ALL, toBackups('a3 b3 c2')), {
    text: /^c \(.*\) would get an older backup than a /,
    whole: /^--backup c2 restores the last run that has all/,
    newestId: 'a3',
  });
  t.match(explainMix(toBackups('a2 b1'), toBackups('a2 b1')), { whole: 'no run has all of them' });
});

t.test('clusters are declared, the replicas of a service, or inferred', async (t) => {
  const declared = { ...PINNED, 'shoal.cluster': 'kv' };
  const swarm = buildSwarm(
    { name: 'x', labels: declared },
    { name: 'y', labels: declared },
    { name: 'db', labels: PINNED, nodes: ['b', 'c'] },
    { name: 'm1', labels: PINNED },
    { name: 'm2', labels: PINNED },
    { name: 'g', mode: 'global', nodes: ['d', 'e'] },
  );
  const list = (rule: Parameters<typeof keyClusters>[2]) => {
    const specs = swarm.services().map(({ spec }) => spec);
    const keys = [...keyClusters(planReplicas(swarm, []), specs, rule)];
    t.equal(keys.length, 8);
    const groups = keys.map(([, key]) => keys.flatMap(([item, own]) => (own === key ? item : [])));
    return [...new Set(groups.filter(({ length }) => length > 1).map(String))];
  };
  t.strictSame(list('declared'), ['x.1,y.1']);
  t.strictSame(list('inferred'), ['x.1,y.1', 'db.1,db.2', 'm1.1,m2.1']);
});
