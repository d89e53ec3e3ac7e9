/** A stolen member relays the rounds of the others. A lab of three nodes has no relays. */
import t from 'tap';
import { rawPublicKeyOf } from '../../src/base/io/ed25519.ts';
import type { RecordInput } from '../../src/gossip/core/record-core.ts';
import { RoundHop } from '../../src/gossip/core/round-hop.ts';
import { AnswerTags } from '../../src/gossip/io/answer-tags.ts';
import { NONCE_BYTES, type RoundRequest } from '../../src/gossip/wire/round.ts';
import { requestOf, run } from '../gossip/core/rounds-bench.ts';
import { type SimNode, sha256 } from './records-world.ts';
import { RoundsWorld } from './rounds-world.ts';

const IDS = Array.from({ length: 20 }, (_, i) => `node-${i}`);
const THIEF = 'node-0';
const seedOf = (id: string) => sha256(Buffer.from(id));
const KEYS = IDS.map((id) => [id, rawPublicKeyOf(seedOf(id))] as const);

function tagsOf(self: string): AnswerTags {
  const tags = new AnswerTags(self, seedOf(self));
  const rest = { endpoint: { address: '', port: 0 }, isDown: false, isManager: false };
  tags.setRoster(new Map(KEYS.map(([id, publicKey]) => [id, { ...rest, publicKey }])));
  return tags;
}

type Forgery = (victim: string, request: Required<RoundRequest>) => Uint8Array | undefined;

/** @param forge With this, the thief passes no request on, and confirms it for its whole subtree. */
function open(forge?: Forgery) {
  const reported = new Set<string>();
  class World extends RoundsWorld {
    override input(node: SimNode, input: RecordInput): void {
      const isRequest = input.kind === 'round_message' && input.message.kind === 'request';
      if (!forge || node.id !== THIEF || !isRequest) return void super.input(node, input);
      const request = { nonce: Buffer.of(), ...(input.message as RoundRequest) };
      const { round, tree, deltas, origin, nonce, facts } = request;
      for (const delta of deltas) super.input(node, { kind: 'gossip', delta });
      const proofs = tree.flatMap(({ id }, index) => {
        const tag = index === 0 ? tagsOf(id).prove(origin, nonce, facts) : forge(id, request);
        return tag ? { index, tag } : [];
      });
      const message = {
        kind: 'proven_report',
        round,
        runs: [run(0, tree.length)],
        proofs,
      } as const;
      this.perform(node, { ...node.core.takeReady(), sends: [{ member: input.member, message }] });
    }
  }
  const world = new World({
    ...{
      seed: 1,
      nodeCount: IDS.length,
      lossRate: 0,
      duplicateRate: 0,
      latencyMsMax: 2,
      detectMs: 2500,
    },
    proofsOf: (id) =>
      Object.assign(tagsOf(id), { onForged: (victim: string) => reported.add(victim) }),
  });
  for (const node of world.up()) world.boot(node);
  world.run(45_000);
  /** Lets each honest node make a change, and returns the nodes whose confirmation it did not get. */
  const confirmAll = () =>
    world
      .up()
      .slice(1)
      .map((node) => world.confirm(node))
      .flatMap(({ missing, skipped }) => [...missing, ...skipped]);
  return { world, reported, confirmAll };
}

/** The thief can obtain the last three from its victim, by sending it an altered request. */
const FORGERIES: Record<string, Forgery> = {
  'no proof': () => undefined,
  'its own key': (_, { origin, nonce, facts }) => tagsOf(THIEF).prove(origin, nonce, facts),
  'an earlier answer': (id, { origin, facts }) =>
    tagsOf(id).prove(origin, Buffer.alloc(NONCE_BYTES), facts),
  'a negative answer': (id, { origin, nonce }) => tagsOf(id).prove(origin, nonce, []),
  'an answer to itself': (id, { nonce, facts }) => tagsOf(id).prove(THIEF, nonce, facts),
};

for (const [title, forge] of Object.entries(FORGERIES))
  t.test(`a relay cannot acknowledge for others with ${title}`, async (t) => {
    const { world, reported, confirmAll } = open(forge);
    t.same(confirmAll(), [], 'its victims are reached through other relays');
    t.same(world.violations, []);
    t.ok(reported.size > 0);
  });

t.test('honest relays are not reported', async (t) => {
  const { world, reported, confirmAll } = open();
  t.same([confirmAll(), world.violations, [...reported]], [[], [], []]);
});

t.test("a child cannot replace its sibling's proof", async (t) => {
  const hop = new RoundHop(requestOf('a(b c)'));
  hop.addReport(
    'b',
    [],
    [0, 1].map((index) => ({ index, tag: Buffer.of() })),
  );
  t.same([...hop.proofs.keys()], [1]);
});

t.test('a node that is called silent is waited for again, whatever the incarnation', async (t) => {
  for (const incarnation of [0, 2 ** 32 - 2, 2 ** 32 - 1]) {
    const { world } = open();
    const origin = world.node(1);
    const tree = [{ id: origin.id, size: 1, isAsked: false }];
    const message = requestOf('a', {
      origin: THIEF,
      tree,
      silent: [{ id: 'node-2', incarnation }],
    });
    world.input(origin, { kind: 'round_message', member: THIEF, message });
    world.confirm(origin);
    world.run(500);
    t.same(world.confirm(origin).skipped, []);
  }
});
