import t from 'tap';
import { SimulatedNode } from '../../bench/scale/changes.ts';

// The node's assignments are partial, so the type checker does not notice when the product reads another field.
for (const isIngress of [false, true])
  t.test(`the simulated node applies changes, ingress: ${isIngress}`, async (t) => {
    const node = new SimulatedNode(2, isIngress);
    t.equal(node.endpoints, 20);
    await t.resolves(node.measureChangeMs(), 'each change reaches the forwarding table');
  });
