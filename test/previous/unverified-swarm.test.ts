import t from 'tap';
import { encodeEndpointRecord } from '../../src/dataplane/overlay/index.ts';
import { RecordTable } from '../../src/gossip/core/record-table.ts';
import { Member, NET, passGrace, sha256, World } from '../sim/stolen-world.ts';

/** The assignments that a manager of 0.9 sends while an old node holds verification back. */
function withoutGrants({ cluster, grantLists: _, ...facts }: World['facts']): World['facts'] {
  const { grantKeys: __, ...rest } = cluster;
  return { ...facts, cluster: rest };
}

/** The records of a node of 0.9 in such a swarm: they have neither a grant nor a seal. */
function unverifiedRecords(w: World, owner: string, task: string, epoch: number) {
  const { key, record } = w.endpoint(task);
  const table = new RecordTable(owner, epoch, sha256);
  const { grant: _, ...bare } = record;
  table.subscribe(NET, 0);
  table.publish(NET, key, encodeEndpointRecord(bare), 0);
  return table.deltaFor(NET, owner, undefined)!;
}

const counts = (client: Member) => ['shop', 'office'].map((id) => client.accepted(id).length);

t.test('endpoints work while the managers issue no grants, and across the start', async (t) => {
  const w = new World();
  const client = new Member('client', withoutGrants(w.facts));
  client.receive(unverifiedRecords(w, 'shop', 'till', 1));
  client.receive(unverifiedRecords(w, 'office', 'db', 1000));
  passGrace();
  t.same(counts(client), [1, 1], 'without a limit in time');

  client.hear(w.facts);
  t.same(counts(client), [1, 1], 'before their owners have heard from a manager');
  client.receive(new Member('shop', w.facts, 100).publish(w.endpoint('till')));
  passGrace();
  t.same(counts(client), [1, 0], 'then only with a seal and a grant');
  t.equal(client.receive(w.office.publish(w.endpoint('db'))), 'merged', 'in an earlier epoch too');
  t.same([counts(client), client.takeReports()], [[1, 1], []]);
});

t.test('an agent that starts with the keys of grants has no grace period', async (t) => {
  const w = new World();
  t.equal(w.client.receive(unverifiedRecords(w, 'shop', 'till', 1)), 'unsealed');
  t.same([counts(w.client), w.client.takeReports()], [[0, 0], []]);
});

t.test('a manager without the keys cancels the grace period', async (t) => {
  const w = new World();
  const client = new Member('client', withoutGrants(w.facts));
  client.receive(unverifiedRecords(w, 'shop', 'till', 1));
  client.hear(w.facts);
  client.hear(withoutGrants(w.facts));
  passGrace();
  t.same(counts(client), [1, 0]);
});
