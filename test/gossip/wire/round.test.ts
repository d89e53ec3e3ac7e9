import { isDeepStrictEqual } from 'node:util';
import t from 'tap';
import { Rounds } from '../../../src/gossip/core/rounds.ts';
import { decodeRound, encodeRound, type RoundMessage } from '../../../src/gossip/wire/round.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { fc } from '../../support/properties.ts';

const member = (id: string, size: number) => ({ id, size, isAsked: id !== 'c' });
const events = [{ key: 'k', seq: 2, value: Buffer.from('v') }];
const REQUEST = {
  kind: 'request',
  round: 300,
  origin: 'o',
  incarnation: 2,
  silent: [{ id: 's', incarnation: 1 }],
  deltas: [{ topic: 'net', owner: 'o', epoch: 5, from: 1, to: 2, events }],
  facts: ['x', 'y'],
  tree: [member('a', 4), member('b', 2), member('c', 1), member('d', 1)],
} satisfies RoundMessage;
const REPORT = {
  kind: 'report',
  round: 1,
  runs: [
    { first: 0, count: 1, verdict: 'answered', lacking: [1] },
    { first: 1, count: 1, verdict: 'silent', lacking: [] },
  ],
} satisfies RoundMessage;
const DIGESTS = {
  kind: 'digests',
  topics: [{ topic: 'net', digest: Buffer.alloc(32, 7) }],
} satisfies RoundMessage;

t.test('decodes what it encodes, and the layout stays', async (t) => {
  for (const message of [REQUEST, REPORT, DIGESTS])
    t.ok(isDeepStrictEqual(decodeRound(encodeRound(message)), message));
  t.equal(encodeRound(REPORT).toString('hex'), '020102000100010101010200');
});

t.test('refuses a list that is no tree', async (t) => {
  for (const sizes of [[], [0], [1, 1], [3, 1], [3, 3, 1], [4, 2, 2, 1], [2, 0]]) {
    const tree = sizes.map((size, i) => member(`m${i}`, size));
    t.equal(decodeRound(encodeRound({ ...REQUEST, tree })), undefined, sizes.join());
  }
});

t.test('damaged messages throw neither in the decoder nor in the core', async () => {
  const damage = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 4 });
  const messages = fc.array(
    fc.tuple(fc.constantFrom<RoundMessage>(REQUEST, REPORT, DIGESTS), damage),
  );
  await fc.assert(
    fc.property(messages, (list) => {
      const rounds = new Rounds('a', 0, {
        knowsSubscriptions: () => true,
        isConnected: () => true,
      });
      for (const [message, changes] of list) {
        const bytes = encodeRound(message);
        for (const [at, value] of changes) bytes[at % bytes.length] = value;
        const decoded = decodeRound(bytes);
        if (decoded !== undefined && decoded.kind !== 'digests') rounds.receive('b', decoded, 0);
      }
      for (let i = 0; i < 100 && Number.isFinite(rounds.nextDeadlineMs()); i++)
        rounds.timeout(rounds.nextDeadlineMs());
      for (const { message } of rounds.takeReady().sends) encodeRound(message);
      return rounds.nextDeadlineMs() === Number.POSITIVE_INFINITY;
    }),
    { numRuns: fuzzRuns(500) },
  );
});
