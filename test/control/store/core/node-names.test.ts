import t from 'tap';
import { Bench, node, nodeId } from '../../support.ts';

/** Node 0 is a manager. */
function open(names: string[]) {
  const bench = new Bench();
  const describe = (hostname: string) => ({
    ...node(nodeId(0)).description,
    hostname,
  });
  const id = (n: number) => nodeId(`n${n}x`);
  for (const [n, name] of names.entries())
    bench.do({
      kind: 'node_create',
      node: { ...node(id(n), n === 0 ? 'manager' : 'worker'), description: describe(name) },
    });
  const row = (n: number) => bench.state.row('node', id(n))!;
  const shown = (n: number) =>
    [row(n).description.hostname, row(n).refusedHostname].join(' ').trim();
  const report = (n: number, name: string) => {
    bench.do({ kind: 'node_observe', nodeId: id(n), observation: { description: describe(name) } });
    return shown(n);
  };
  return { bench, id, row, shown, report };
}

t.test("a worker cannot take another node's name", async (t) => {
  const { bench, id, row, report } = open(['boss', 'edge', 'down', 'removed', 'former']);
  bench.do({ kind: 'node_leave', nodeId: id(2) });
  bench.do({ kind: 'node_remove', nodeId: id(3), force: true });
  report(4, 'current');
  for (const name of ['boss', 'BOSS', id(0), 'down', 'removed', id(3), 'former', 'current'])
    t.equal(report(1, name), `edge ${name}`);
  const before = row(1);
  report(1, 'current');
  t.equal(row(1), before, 'a repetition writes nothing');
  t.equal(report(1, 'edge'), 'edge');
});

t.test('renames, reinstalled hosts and duplicates keep working', async (t) => {
  const { report } = open(['boss', 'edge', 'pi', 'pi']);
  t.strictSame([report(2, 'pi'), report(3, 'pi'), report(3, 'Pi')], ['pi', 'pi', 'Pi']);
  t.strictSame([report(1, 'shop'), report(1, 'edge')], ['shop', 'edge']);
  t.equal(report(0, 'edge'), 'edge', 'a manager is trusted');
});

t.test('an admin approves one name', async (t) => {
  const { bench, id, row, shown, report } = open(['boss', 'edge', 'db']);
  report(1, 'db');
  const { version, spec } = row(1);
  bench.do({
    kind: 'node_update',
    nodeId: id(1),
    version,
    spec: { ...spec, labels: { 'shoal.hostname': 'db' } },
  });
  t.equal(shown(1), 'db');
  t.equal(report(1, 'boss'), 'db boss');
});

t.test('a reinstalled host can return to its name', async (t) => {
  const { bench, id, row, report } = open(['boss', 'edge', 'other']);
  const { description } = row(1);
  bench.do({ kind: 'node_remove', nodeId: id(1), force: true });
  bench.do({ kind: 'node_create', node: { ...node(id(3), 'worker'), description } });
  t.strictSame([report(3, 'shop'), report(3, 'edge')], ['shop', 'edge']);
  t.equal(report(2, 'edge'), 'other edge');
});
