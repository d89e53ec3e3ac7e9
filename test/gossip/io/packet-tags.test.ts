import t from 'tap';
import { rawPublicKeyOf } from '../../../src/base/io/ed25519.ts';
import { PacketTags } from '../../../src/gossip/io/packet-tags.ts';
import { decodePacket, encodePacket } from '../../../src/gossip/wire/packet.ts';
import { at, packet } from '../core/swim-notation.ts';

const seedOf = (name: string) => Buffer.alloc(32, name);

function open(self: string, keyOwner = self): PacketTags {
  const tags = new PacketTags(self, seedOf(keyOwner));
  const entryOf = (name: string) => ({
    endpoint: at(name),
    publicKey: rawPublicKeyOf(seedOf(name)),
    hasPairKeys: name !== 'old',
    isDown: false,
    isManager: false,
  });
  tags.setRoster(new Map(['ann', 'bob', 'cat', 'old'].map((name) => [name, entryOf(name)])));
  return tags;
}

t.test('only the named sender can make a packet that its recipient accepts', async (t) => {
  const sent = packet('ann', [{ kind: 'query' }]);
  const plain = encodePacket(sent);
  const bob = open('bob');
  const tagged = open('ann').append(plain, 'bob');
  t.ok(bob.accepts(tagged, 'ann'));
  t.strictSame(decodePacket(tagged), { packet: sent, messagesUnknown: 0 });
  t.notOk(bob.accepts(plain, 'ann'), 'without a tag');
  t.notOk(bob.accepts(open('ann', 'cat').append(plain, 'bob'), 'ann'), 'with a third key');
  t.notOk(bob.accepts(open('ann').append(plain, 'cat'), 'ann'), 'passed on by its recipient');
  t.notOk(bob.accepts(bob.append(plain, 'ann'), 'ann'), 'reflected');
  const flip = (at: number) => Buffer.from(tagged.map((byte, i) => (i === at ? byte ^ 1 : byte)));
  t.notOk(
    tagged.some((_, i) => bob.accepts(flip(i), 'ann')),
    'altered',
  );
  t.ok(bob.accepts(encodePacket(packet('old')), 'old'), 'an older release sends none');
});
