import t from 'tap';
import { Prng } from '../../src/base/prng.ts';
import { planFault } from '../../src/faults/core/plan.ts';
import { PREPARED_MS_MAX, Schedule } from '../../src/faults/core/schedule.ts';
import type { FaultNode } from '../../src/faults/core/selectors.ts';
import { QUEUE_BYTES_MAX, Shaper } from '../../src/faults/core/shaper.ts';
import {
  FAULTS_MAX,
  type FaultRequest,
  type LocalPart,
  partSchema,
} from '../../src/faults/wire/messages.ts';
import { faultHost, readDestination } from '../../src/faults/wire/packet.ts';
import { parseFault } from '../../src/faults/wire/syntax.ts';
import { SwarmError } from '../../src/model/swarm-error.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { fc } from '../support/properties.ts';

type Flags = Omit<FaultRequest, 'fault'>;

const node = (name: string, role: FaultNode['role'], more = {}): FaultNode => ({
  id: name,
  name,
  address: '',
  role,
  isReady: true,
  isSelf: name === 'b',
  labels: {},
  ...more,
});
const NODES = [
  node('a', 'leader'),
  node('b', 'follower'),
  node('c', 'follower'),
  node('w-1', 'worker', { labels: { zone: 'x-y' } }),
  node('gone', 'worker', { isReady: false }),
];

const plan = (fault: string, flags: Flags = {}, nodes = NODES) =>
  planFault(parseFault({ fault, ...flags }), nodes, { id: 'id', by: '' });

t.test('gives each node its part', async (t) => {
  const cases: [string, string, Flags?][] = [
    ['partition a,b|c', 'a>c b>c c>a,b'],
    ['partition "a, b | c"', 'a>c b>c c>a,b'],
    ['partition a|b|c', 'a>b,c b>a,c c>a,b'],
    ['partition c', 'a>c b>c c>a,b,w-1 w-1>c'],
    ['loss 5% w-1-a', 'a>w-1 b> w-1>a'],
    ['loss 5% a-w-1', 'a>w-1 b> w-1>', { 'one-way': true }],
    ['loss 5% @zone=x-y', 'a> b> c> w-1>a,b,c', { 'one-way': true }],
    ['delay 1ms @all', 'a>b,c,w-1 b>a,c,w-1 c>a,b,w-1 w-1>a,b,c'],
    ['partition @leader-minority', 'a>b,c,w-1 b>a c>a w-1>a'],
    ['pause @minority,@workers', 'b> c!> w-1!>'],
    ['reboot a', 'a!>b,c,gone,w-1 b>'],
  ];
  for (const [fault, wanted, flags] of cases) {
    const parts = [...plan(fault, flags)].map(
      ([id, { peers, isSubject }]) => `${id}${isSubject ? '!' : ''}>${peers.sort()}`,
    );
    t.equal(parts.join(' '), wanted, fault);
  }
});

t.test('reads amounts', async (t) => {
  for (const [text, wanted] of Object.entries({
    'loss 0.5%': { share: 0.005 },
    'delay 80ms±20ms': { ms: 80, jitterMs: 20 },
    'delay 1s+-5ms': { ms: 1000, jitterMs: 5 },
    'rate 1.5Mbit': { bitsPerSecond: 1.5e6 },
    'clock -1h30m': { ms: -5_400_000 },
  }))
    t.has(parseFault({ fault: `${text} a` }).effect, wanted, text);
});

t.test('names what is wrong with a fault', async (t) => {
  const cases: [string, RegExp, Flags?][] = [
    ['constructor a', /unknown fault 'constructor': use one of partition/],
    ['loss a-b', /loss needs a percentage .* not 'a-b'/],
    ['loss 101% a', /up to 100/],
    ['delay 10ms±20ms a', /jitter that is not larger/],
    ['rate 10MB a', /kbit, Mbit or Gbit/],
    ['clock +25h a', /-24h to \+24h/],
    ['pause', /pause needs a target/],
    ['pause a', /not a network fault/, { plane: 'data' }],
    ['pause a', /'for' must be a duration from 100ms to 1h/, { for: '61m' }],
    ['pause a', /'for' must be/, { for: '0' }],
    ['partition a', /unknown plane ''/, { plane: '' }],
    ['partition a-\x1bx', /unknown node '\\x1bx'/],
    ['partition a|', /unknown node ''/],
    ['partition shop_db', /a service is written as service:NAME/],
    ['partition a-a', /two different nodes/],
    ['partition a|b|c', /two sides/, { 'one-way': true }],
    ['kill @zone=z', /selects no node/],
    ['kill @leaders', /unknown selector/],
  ];
  for (const [fault, message, flags] of cases)
    t.throws(() => plan(fault, flags), message, JSON.stringify(fault));
  t.throws(() => plan('partition a-b', {}, [...NODES, node('a-b', 'worker')]), /ambiguous/);
  t.throws(() => plan('kill a', {}, [...NODES, node('a', 'worker')]), /names 2 nodes/);
  for (const selector of ['@worker', '@workers'])
    t.throws(() => plan(`kill ${selector}`, {}, NODES.slice(0, 3)), /excludes managers.*@follower/);
  t.throws(() => plan('partition @leader-minority', {}, NODES.slice(0, 2)), /three managers/);
});

t.test('any text is refused or gives parts that nodes accept, and any bytes are read', async () => {
  const piece = fc.oneof(
    { weight: 9, arbitrary: fc.constantFrom(...'ab|,-±%. 09', '@all', '5% ', '1s ', 'Mbit ') },
    fc.string(),
  );
  const kind = fc.constantFrom('partition ', 'loss ', 'delay ', 'rate ', 'clock ', 'reboot ', '');
  await fc.assert(
    fc.property(kind, fc.array(piece, { maxLength: 5 }), (start, pieces) => {
      try {
        for (const part of plan(start + pieces.join('')).values()) partSchema.parse(part);
      } catch (error) {
        if (!(error instanceof SwarmError)) throw error;
      }
    }),
    { numRuns: fuzzRuns(1000), seed: 1 },
  );
  const byte = fc.constantFrom(0, 0, 6, 17, 44, 0x45, 0x4f, 0x60);
  await fc.assert(
    fc.property(
      fc.array(byte, { maxLength: 70, size: 'max' }),
      (bytes) => void readDestination(Buffer.from(bytes), 0),
    ),
    { numRuns: fuzzRuns(2000), seed: 1 },
  );
});

const TARGET = { peer: 'a', address: '10.0.0.1', port: 4789 };
const TO = { host: faultHost(TARGET.address), sourcePort: 50_000, port: 4789 };

const part = (id: string, flags: Flags = {}): LocalPart => ({
  fault: { ...parseFault({ fault: `${id} a`, ...flags }), id, by: '' },
  isSubject: false,
  targets: [TARGET],
});

t.test('a part starts, flaps and ends at its deadlines', async (t) => {
  const schedule = new Schedule();
  const parts = [part('partition', { after: '1s', for: '5s', flap: '2s' })];
  const seen: string[] = [];
  for (let nowMs = 10; nowMs !== Infinity; nowMs = schedule.nextDeadlineMs(nowMs)) {
    // Repeated requests do not prolong it.
    schedule.prepare(parts, nowMs);
    schedule.step({ op: 'start', ids: ['partition'] }, nowMs);
    seen.push(`${nowMs} ${schedule.parts(nowMs)[0]?.state}`);
  }
  t.strictSame(seen, [
    '10 waiting',
    '1010 active',
    '3010 waiting',
    '5010 active',
    '6010 undefined',
  ]);
});

t.test('parts are limited, and dropped unless started', async (t) => {
  const schedule = new Schedule();
  schedule.prepare(
    Array.from({ length: FAULTS_MAX }, (_, i) => part(`loss ${i + 1}%`)),
    0,
  );
  t.throws(() => schedule.prepare([part('pause')], 1), /at most 32/);
  schedule.step({ op: 'end', ids: ['loss 1%'] }, 1);
  t.equal(schedule.parts(1).filter(({ state }) => state === 'prepared').length, FAULTS_MAX - 1);
  schedule.step({ op: 'start', ids: ['loss 2%'] }, PREPARED_MS_MAX);
  t.strictSame(schedule.parts(PREPARED_MS_MAX), []);
});

const COUNT = 20_000;

/** Sends 8 Mbit/s: 1,000 bytes every millisecond. */
function shape(parts: readonly LocalPart[], to = TO) {
  const out: { sentMs: number; atMs: number }[] = [];
  let nowMs = 0;
  const shaper = new Shaper<number>(new Prng(1), (sentMs) => out.push({ sentMs, atMs: nowMs }));
  shaper.update(parts);
  for (; nowMs < COUNT || shaper.nextDeadlineMs() !== Infinity; nowMs++) {
    if (nowMs < COUNT) shaper.push(nowMs, 1000, to, nowMs);
    if (shaper.nextDeadlineMs() <= nowMs) shaper.advance(nowMs);
  }
  let highest = 0;
  const late = out.filter(({ sentMs }) => {
    highest = Math.max(highest, sentMs);
    return sentMs < highest;
  });
  const delays = out.map(({ sentMs, atMs }) => atMs - sentMs);
  const percent = ({ length }: unknown[]) => Math.round((100 * length) / COUNT);
  return {
    arrived: percent(out),
    late: percent(late),
    delayMs: [Math.min(...delays), Math.max(...delays)],
  };
}

t.test('shapes packets as asked', async (t) => {
  for (const [faults, wanted] of Object.entries({
    partition: { arrived: 0 },
    'loss 20%': { arrived: 80, late: 0, delayMs: [0, 0] },
    'duplicate 5%': { arrived: 105, late: 0 },
    'reorder 10%': { arrived: 100, late: 10 },
    'reorder 100%': { arrived: 100, delayMs: [100, 100] },
    'delay 80ms': { arrived: 100, late: 0, delayMs: [80, 80] },
    'delay 80ms±20ms': { arrived: 100, delayMs: [60, 99] },
    'rate 2Mbit': { arrived: 25, late: 0, delayMs: [4, 104] },
    'delay 1s,loss 20%,rate 2Mbit': { arrived: 20, late: 0 },
    'reorder 10%,delay 300ms': { arrived: 100, late: 10 },
  }))
    t.has(shape(faults.split(',').map((fault) => part(fault))), wanted, faults);
});

t.test('shapes only the packets of a fault, once', async (t) => {
  const cut = [part('partition')];
  t.equal(shape(cut, { ...TO, port: 22 }).arrived, 100);
  t.equal(shape(cut, { ...TO, host: faultHost('10.0.0.2') }).arrived, 100);
  t.equal(shape(cut, { ...TO, port: 50_000, sourcePort: 4789 }).arrived, 0, 'answers');
  t.equal(
    shape([{ ...part('loss 20%'), targets: [TARGET, { ...TARGET, peer: 'b' }] }]).arrived,
    80,
    'two peers at one address',
  );
});

t.test('the queue is limited, and its space returns', async (t) => {
  let sent = 0;
  const shaper = new Shaper<number>(new Prng(1), () => sent++);
  shaper.update([part('delay 10s')]);
  for (const total of [9, 18]) {
    for (let i = 0; i < 20; i++) shaper.push(i, QUEUE_BYTES_MAX / 10, TO, 0);
    shaper.advance(Infinity);
    t.equal(sent, total);
  }
});
