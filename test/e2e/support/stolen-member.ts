/**
 * A member that is made of a lab worker's data directory, and makes one kind of false claim until it is stopped. It must
 * run in that worker's namespace, in place of its agent: `stolen-member DATA_DIR CLAIM VICTIM [ARGUMENT…]`.
 */
import assert from 'node:assert/strict';
import { networkInterfaces } from 'node:os';
import { RecordKeys } from '../../../src/agent/trust/record-keys.js';
import { errorCode } from '../../../src/base/error.js';
import { silentLogger as log } from '../../../src/base/logger.js';
import { AssignmentsFile } from '../../../src/control/dispatch/index.js';
import { loadIdentity, ManagerSession } from '../../../src/control/index.js';
import { FrameTrust } from '../../../src/features/floating/io/frame-trust.js';
import { LinkPort } from '../../../src/features/floating/io/link-port.js';
import { RecordPlane } from '../../../src/gossip/io/record-plane.js';
import type { TaskId } from '../../../src/model/swarm-model.js';

const LIFETIME_MS = 120_000;

const [dataDir = '', claim = '', victimName, argument = ''] = process.argv.slice(2);
const identity = (await loadIdentity(dataDir)) ?? assert.fail('no identity');
const { seed, nodeId } = identity;
const { tables } =
  (await new AssignmentsFile(dataDir, seed, log).read()) ?? assert.fail('no assignments');
const nodes = [...tables.nodes.values()];
const self = tables.nodes.get(nodeId) ?? assert.fail('not a member');
const victim = nodes.find(({ hostname }) => hostname === victimName) ?? assert.fail('no victim');
const link =
  networkInterfaces()['eth0']?.find(({ address }) => address === self.address) ??
  assert.fail("not in the lab worker's namespace");

const CLAIMS: Record<string, () => unknown> = {
  /** Tells the manager that the victim has restarted without any endpoint. */
  async records() {
    const plane = await RecordPlane.open({
      self: victim.id,
      seed,
      bindAddress: self.address,
      port: 0,
      log,
    });
    const managers = nodes.filter(({ role }) => role === 'manager');
    plane.setAuthenticator(new RecordKeys(seed, { isRequired: () => false, onForged() {} }));
    for (const id of tables.networks.keys()) plane.records.subscribe(id);
    plane.setAdmitted(new Map(managers.map(({ id, peerId }) => [id, peerId])));
    plane.setHubs(
      managers.map(({ id, gossipAddress: address, gossipPort: port }) => ({ id, address, port })),
    );
  },

  /** Outbids the holder of the floating address in the argument, in the victim's name. */
  address() {
    const unused = () => undefined;
    const port = new LinkPort(
      { index: 0, name: 'eth0', framing: 'ethernet', mac: link.mac, hasCarrier: true },
      {
        self: victim.id,
        keys: () => tables.gossipKeys.map(({ secret }) => Buffer.from(secret, 'base64')),
        trust: new FrameTrust({
          seed,
          grants: unused,
          publicKeyOf: unused,
          nowMs: () => 0,
          onRejected: unused,
        }),
        onInput: unused,
      },
    );
    setInterval(() => port.send([{ kind: 'claim', address: argument, priority: 255 }]), 200);
  },

  /** Registers as an old release, reports the task in the argument as failed, and asks to join the ingress network. */
  async session() {
    const { hostname, address, dataPathAddress, gossipAddress, gossipPort } = self;
    const host = { hostname, os: 'linux', architecture: 'x86_64', nanoCpus: 1, memoryBytes: 1 };
    const description = {
      ...host,
      engineVersion: '0.7.0',
      featureLevel: 10,
      engineLabels: {},
      plugins: [],
    };
    const session = await ManagerSession.open({
      dataDir,
      identity,
      log,
      managers: tables.cluster.managers,
      registration: () => ({
        description,
        availability: 'active',
        address,
        dataPathAddress,
        gossipAddress,
        gossipPort,
      }),
    });
    const request = { key: 'stolen', network: 'ingress', addresses: [], name: 'web', aliases: [] };
    const refusal = await session.attach(request).catch(errorCode);
    session.onReported(() => process.stdout.write(`reported after ${refusal}\n`));
    session.reportTasks([
      { taskId: argument as TaskId, status: { state: 'failed', atMs: 0, message: '' } },
    ]);
  },
};

setTimeout(() => process.exit(), LIFETIME_MS);
await (CLAIMS[claim] ?? assert.fail('unknown claim'))();
