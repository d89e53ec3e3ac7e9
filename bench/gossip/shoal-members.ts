/** Members with the gossip plane of an agent. Arguments: FIRST COUNT TOTAL. cluster.ts describes input and output. */
import { createHash } from 'node:crypto';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { rawPublicKeyOf } from '../../src/base/io/ed25519.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { Gossip, type Roster } from '../../src/gossip/index.ts';
import { libp2pPeerId } from '../../src/gossip/io/libp2p-node.ts';
import { addressOf } from './cluster.ts';

const PORT = 7946;
const TOPIC = 'bench';
/** The record is as large as the endpoint record of a task. */
const RECORD = new Uint8Array(400);

const [first = 0, count = 0, total = 0] = process.argv.slice(2).map(Number);
const seedOf = (index: number) => createHash('sha256').update(String(index)).digest();
const admitted = new Map<string, string>();
for (let index = 0; index < total; index++)
  admitted.set(String(index), await libp2pPeerId(seedOf(index)));
const roster: Roster = new Map(
  Array.from({ length: total }, (_, index) => {
    const endpoint = { address: addressOf(index), port: PORT };
    const publicKey = new Uint8Array(rawPublicKeyOf(seedOf(index)));
    return [String(index), { endpoint, publicKey, isDown: false, isManager: index === 0 }];
  }),
);

async function open(index: number): Promise<Gossip> {
  const gossip = await Gossip.open({
    self: String(index),
    bindAddress: addressOf(index),
    advertiseAddress: addressOf(index),
    port: PORT,
    advertisePort: PORT,
    profile: 'lan',
    roster: new Map(roster.entries().filter(([id]) => id !== String(index))),
    seed: seedOf(index),
    log: silentLogger,
  });
  gossip.setAdmitted(admitted);
  gossip.onMembers(({ member }) => {
    if (member.state === 'dead') console.log(`${index} dead ${member.id}`);
  });
  const seen = new Set<string>();
  gossip.records.subscribe(TOPIC);
  gossip.records.onChange((topic, owners) => {
    for (const [key] of owners.flatMap((owner) => gossip.records.entriesOf(topic, owner))) {
      if (!seen.has(key)) console.log(`${index} received ${key}`);
      seen.add(key);
    }
  });
  console.log(`${index} open`);
  return gossip;
}

async function join(index: number, gossip: Gossip): Promise<void> {
  gossip.join([{ address: addressOf(0), port: PORT, member: '0' }]);
  while (gossip.stats().members.alive < total) await delay(500);
  console.log(`${index} joined`);
}

const members = new Map<number, Gossip>();
for (let index = first; index < first + count; index++) members.set(index, await open(index));
for await (const line of createInterface(process.stdin)) {
  const [index, command, key = ''] = line.split(' ');
  const gossip = members.get(Number(index))!;
  if (command === 'send') gossip.records.publish(TOPIC, key, RECORD);
  else void join(Number(index), gossip);
}
process.exit(0);
