/** A member behind a metered link compares digests once an hour, so it depends on the delivery of each write. */
import t from 'tap';
import { RecordsWorld, type SimNode } from './records-world.ts';

const TOPIC = 'net';
const SITE = 'node-0';
const SEEDS = [1, 2, 3, 4, 5];

class MeteredWorld extends RecordsWorld {
  override tellMembers(nodes: readonly SimNode[]): void {
    for (const node of nodes) {
      const members = [...this.nodes.keys()].map((id) => ({
        id,
        address: id,
        port: 7946,
        state: 'alive' as const,
        isMetered: id === SITE || node.id === SITE,
      }));
      this.input(node, { kind: 'members', members });
    }
  }
}

/** Returns an idle swarm in which gossipsub delivers nothing, and a writer that has no connection to the site. */
function settle(seed: number) {
  const config = { seed, nodeCount: 9, duplicateRate: 0, latencyMsMax: 5, detectMs: 0 };
  const world = new MeteredWorld({ ...config, lossRate: 1 });
  for (const node of world.up()) world.input(node, { kind: 'subscribe', topic: TOPIC });
  world.run(120_000);
  const site = world.node(0);
  const writer = world.up().find((node) => node !== site && !node.connections.has(SITE)) as SimNode;
  const write = (key: string) =>
    world.input(writer, { kind: 'publish', topic: TOPIC, key, value: Buffer.from(key) });
  return { world, site, writer, write };
}

t.test('a write that fails to reach the site is repeated', async (t) => {
  for (const seed of SEEDS)
    for (const [outageMs, withinMs] of [
      [1_000, 6_000],
      [10_000, 21_000],
      [60_000, 66_000],
    ] as const) {
      const { world, site, write } = settle(seed);
      site.group = 1;
      write('first');
      world.run(500);
      write('second');
      world.run(outageMs - 500);
      t.notOk(world.agree(TOPIC));
      site.group = 0;
      t.ok(
        world.run(withinMs - outageMs, () => world.agree(TOPIC)),
        `seed ${seed}: after an outage of ${outageMs} ms`,
      );
      t.equal(site.core.table.records(TOPIC).length, 2);
    }
});

t.test('the repetitions are bounded', async (t) => {
  const countRounds = (isCutOff: boolean, writes: number) => {
    const { world, site, writer, write } = settle(1);
    let rounds = 0;
    const takeReady = writer.core.takeReady.bind(writer.core);
    writer.core.takeReady = () => {
      const ready = takeReady();
      for (const { member, message } of ready.sends)
        if (member === SITE && message.kind === 'request') rounds++;
      return ready;
    };
    site.group = Number(isCutOff);
    for (let i = 0; i < writes; i++) {
      write(`key-${i}`);
      world.run(100);
    }
    world.run(600_000);
    return rounds;
  };
  t.equal(countRounds(false, 1), 1, 'a delivered write is not repeated');
  t.equal(countRounds(true, 1), 1 + 3);
  t.equal(countRounds(true, 20), 20 + 3, 'only the latest of several is');
});
