import t from 'tap';
import { Removals } from '../../../src/control/dispatch/core/removals.ts';
import { exactly } from '../../support/exactly.ts';
import { attachmentId, networkId, nodeId } from '../support.ts';

const network = (n: number) => ({ table: 'network', id: networkId(n) }) as const;

t.test('returns removals after a version, and nothing for versions before the start', async (t) => {
  const removals = new Removals(10);
  removals.add(network(1), 11);
  removals.add({ table: 'attachment', id: attachmentId(1), nodeId: nodeId(1) }, 12);
  t.equal(removals.since(9, nodeId(1)), undefined, 'earlier removals are unknown');
  t.equal(removals.since(10, nodeId(1))?.length, 2);
  t.match(removals.since(11, nodeId(1)), exactly([{ table: 'attachment', nodeId: nodeId(1) }]));
  t.strictSame(removals.since(12, nodeId(1)), []);
  t.match(removals.since(10, nodeId(2)), { length: 1, 0: network(1) }, 'without those of others');
  removals.reset(20);
  t.equal(removals.since(19, nodeId(1)), undefined);
  t.strictSame(removals.since(20, nodeId(1)), []);
});

t.test('forgets the oldest removals beyond the limit', async (t) => {
  const removals = new Removals(0);
  for (let version = 1; version <= 16_384; version++) removals.add(network(version), version);
  t.equal(removals.since(0, nodeId(1))?.length, 16_384);
  removals.add(network(0), 16_385);
  t.equal(removals.since(4_095, nodeId(1)), undefined);
  t.equal(removals.since(4_096, nodeId(1))?.length, 16_385 - 4_096);
});
