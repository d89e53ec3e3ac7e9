import t from 'tap';
import { parseRetransmitting } from '../../src/dataplane/io/socket-table.ts';
import { findPathObstacle, toSubscribed } from '../../src/faults/core/all-paths.ts';
import type { Fault } from '../../src/faults/wire/messages.ts';

const LOSS = { effect: { kind: 'loss', share: 0.5 } } as const;
const CUT: Fault = {
  id: 'f',
  text: '',
  by: '',
  effect: { kind: 'partition' },
  planes: ['all'],
  paths: 'all',
  afterMs: 0,
  forMs: 1000,
};

const partOf = (fields: Partial<Fault>) => ({
  fault: { ...CUT, ...fields },
  state: 'active' as const,
  isSubject: false,
  targets: [{ peer: 'b', address: '192.0.2.2', port: 0 }],
});

t.test('only a fault on all paths of the data plane restricts routes', async (t) => {
  const cases: [Partial<Fault>, string?][] = [
    [{}, 'none'],
    [{ planes: ['data'] }, 'none'],
    [LOSS, 'direct'],
    [{ planes: ['gossip', 'control'] }],
    [{ paths: 'direct' }],
    [{ paths: undefined }],
  ];
  for (const [fields, allowed] of cases)
    t.strictSame(toSubscribed(partOf(fields)).restriction, allowed && { allowed, peers: ['b'] });
});

t.test('a fault that would miss its peer or hit a bystander is refused', async (t) => {
  const punched = { node: 'b', hostname: 'B', transport: 'udp', address: '192.0.2.2' } as const;
  for (const transport of ['relay', 'tcp'] as const) {
    const paths = [{ ...punched, transport, address: undefined }];
    t.match(findPathObstacle(partOf(LOSS), paths), /needs a direct path to B.*--paths direct/);
    t.equal(findPathObstacle(partOf({}), paths), undefined);
    t.equal(findPathObstacle(partOf({ ...LOSS, paths: 'direct' }), paths), undefined);
  }
  const neighbour = { ...punched, node: 'c', hostname: 'C' };
  t.match(findPathObstacle(partOf({}), [punched, neighbour]), /also affect C.*192.0.2.2 with B/);
  t.equal(
    findPathObstacle(partOf(LOSS), [punched, { ...neighbour, address: '192.0.2.3' }]),
    undefined,
  );
});

t.test('only established sockets with a retransmission timer can be stalled', async (t) => {
  const line = (address: string, state: string, timer: string) =>
    `   3: ${address}:1F0A ${address}:C350 ${state} 00000120:00000000 ${timer}:000003E8 00000006     0\n`;
  const stalled = [{ port: 7946, peerPort: 50_000, waitMs: 10_000 }];
  for (const address of ['0B00D50A', '0000000000000000FFFF00000B00D50A']) {
    t.strictSame(parseRetransmitting(line(address, '01', '01')), stalled);
    t.strictSame(parseRetransmitting(line(address, '01', '02')), [], 'keepalive timer');
    t.strictSame(parseRetransmitting(line(address, '02', '01')), [], 'connecting');
  }
});
