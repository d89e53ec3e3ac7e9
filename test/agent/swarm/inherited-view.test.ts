import t from 'tap';
import { InheritedView } from '../../../src/agent/swarm/inherited-view.ts';
import { Rows } from '../../../src/data-process/rows.ts';
import type { OwnerState } from '../../../src/dataplane/overlay/index.ts';

const OWNERS = ['heard', 'unsubscribed', 'removed', 'unreachable', 'restarting'];

t.test('keeps the records of each node until gossip knows better', async (t) => {
  let isStarted = false;
  let members: { id: string; state: OwnerState }[] = [];
  const changed: string[] = [];
  const is = (id: string, wanted: string) => isStarted && id === wanted;
  const view = new InheritedView({
    gossip: {
      members: () => members,
      records: {
        topics: () => ['net'],
        entries: () => [],
        entriesOf: (_, owner) => (is(owner, 'heard') ? [['k', Buffer.from('new')]] : []),
        version: (_, owner) => (is(owner, 'heard') ? { epoch: 1, seq: 1 } : undefined),
        mayReceive: (_, owner) => !is(owner, 'unsubscribed'),
      },
    },
    rows: new Rows(
      OWNERS.flatMap((owner) => [
        { table: 'members', key: owner, row: 'alive' },
        { table: 'records', key: `net ${owner} k`, row: 'old' },
      ]),
    ),
    isExpected: (id) => !is(id, 'removed'),
    onMembers: () => changed.push('members'),
    onRecords: (_, owners) => changed.push(...owners),
  });
  t.teardown(() => view.close());
  const values = () =>
    OWNERS.map((owner) => String(view.records.entriesOf('net', owner)[0]?.[1] ?? '-')).join(' ');
  view.check();
  t.equal(values(), 'old old old old old');
  t.strictSame(
    view.records.entries('net').map(({ owner }) => owner),
    OWNERS,
  );
  t.strictSame(
    view.members().map(({ id }) => id),
    OWNERS,
  );

  isStarted = true;
  members = [{ id: 'restarting', state: 'restarting' }];
  t.equal(values(), 'new - old old old', 'gossip takes effect at once');
  view.check();
  t.equal(values(), 'new - - old old');
  t.strictSame(changed.splice(0), ['members', 'heard', 'unsubscribed', 'removed']);

  for (let i = 0; i < 120; i++) view.check();
  t.equal(values(), 'new - - - old');
  t.strictSame(changed, ['members', 'unreachable']);
  t.strictSame(view.members(), members);

  t.notOk(view.isComplete(['heard']), 'its state is unknown');
  members = OWNERS.map((id) => ({ id, state: 'alive' }));
  t.ok(view.isComplete(['heard', 'unsubscribed']));
  t.notOk(view.isComplete(['heard', 'unreachable']), 'records are missing');
});
