import t from 'tap';
import { measureSiteGossip } from './fleet/site-gossip.ts';
import { TOPIC } from './rounds-world.ts';

/** Digest comparisons choose their partners at random. */
const MARGIN = 1.5;

t.test(
  "a site's record traffic depends neither on the other sites nor on their updates",
  async (t) => {
    const [small, large] = [measureSiteGossip(8), measureSiteGossip(32)];
    const limit = MARGIN * small.idleBytes;
    t.ok(large.idleBytes < limit, `idle: ${small.idleBytes} and ${large.idleBytes} bytes`);
    t.ok(large.rolloutBytes < limit, `during a rollout: ${large.rolloutBytes} bytes`);
    t.equal(large.records - small.records, 32 - 8, "only each node's own ingress endpoint");
    t.ok(
      measureSiteGossip(8, () => TOPIC).rolloutBytes > 10 * limit,
      'one topic for all costs more',
    );
  },
);
