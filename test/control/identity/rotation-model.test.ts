import { spawnSync } from 'node:child_process';
import { randomBytes, X509Certificate } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { graceRoots } from '../../../src/control/identity/core/ca-state.ts';
import {
  adoptTrust,
  type CaState,
  createAuthority,
  finishRotation,
  initialCaState,
  issueCertificate,
  listUnrotated,
  makeIdentity,
  type NodeIdentity,
  parseCaState,
  rawPublicKeyOf,
  startRotation,
  trustBundle,
} from '../../../src/control/identity/index.ts';
import { readNodeCertificate } from '../../../src/control/transport/certificates.ts';
import { pemBlocks } from '../../../src/control/wire/pem.ts';
import type { NodeRole } from '../../../src/model/swarm-model.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { fc } from '../../support/properties.ts';
import { nodeId, withFolder } from '../support.ts';
import { clusterId, DAY_MS } from './world.ts';

const FUZZ_FACTOR = Number(process.env['FUZZ_FACTOR'] ?? 1);
const NOW_MS = Date.UTC(2026, 10, 20);

const accepts = (caPem: string, certPem: string) => {
  const [leaf, ...chain] = pemBlocks(certPem).map((pem) => new X509Certificate(pem));
  return leaf !== undefined && readNodeCertificate(leaf, caPem, chain) !== undefined;
};

const OPS = ['start', 'start', 'cancel', 'finish', 'finish', 'renew', 'adopt', 'wait'] as const;
type Op = { readonly op: (typeof OPS)[number]; readonly node: number; readonly days: number };

/** Node 0 is the manager, 1 and 2 are online, 3 is offline: rotations do not wait for it. */
class Model {
  state!: CaState;
  nowMs = NOW_MS;
  readonly nodes: NodeIdentity[] = [];
  /** Times of rotations since the last certificate of node 3. */
  missed: number[] = [];

  async start(): Promise<void> {
    this.state = initialCaState(await createAuthority(this.nowMs));
    for (let i = 0; i < 4; i++) await this.renew(i, randomBytes(32));
  }

  async renew(i: number, seed = this.nodes[i]?.seed): Promise<void> {
    if (seed === undefined) throw new Error('no such node');
    const issued = await issueCertificate(this.state, {
      nodeId: nodeId(i),
      clusterId,
      role: (i === 0 ? 'manager' : 'worker') satisfies NodeRole,
      publicKey: rawPublicKeyOf(seed),
      atMs: this.nowMs,
      lifeMs: 3_650 * DAY_MS,
    });
    const identity = makeIdentity(seed, issued.certPem, issued.caPem);
    if (identity === undefined) throw new Error('no identity');
    this.nodes[i] = identity;
    if (i === 3) this.missed = [];
  }

  async step({ op, node, days }: Op): Promise<void> {
    const { state, nowMs } = this;
    if (op === 'start') {
      const request = { atMs: nowMs, forceRotate: state.forceRotate + 1 };
      this.state = await startRotation(state, request);
    } else if (op === 'cancel') {
      const given = { certPem: state.rootPem, keyPem: state.rootKeyPem };
      const request = { atMs: nowMs, forceRotate: state.forceRotate + 1, given };
      this.state = await startRotation(state, request);
    } else if (op === 'renew') await this.renew(node);
    else if (op === 'wait') this.nowMs += days * DAY_MS;
    else if (op === 'adopt') {
      const identity = this.nodes[node] as NodeIdentity;
      this.nodes[node] = adoptTrust(identity, trustBundle(state)) ?? identity;
    } else if (state.rotation !== undefined) {
      for (const id of this.#waiting()) await this.renew(Number(id));
      this.state = finishRotation(state, nowMs);
      this.missed.push(nowMs);
      // A manager's certificate includes intermediates from the root CAs retired until then.
      await this.renew(0);
    }
    this.state = parseCaState(JSON.parse(JSON.stringify(this.state))) as CaState;
  }

  #waiting(): readonly string[] {
    const online = this.nodes.slice(0, 3);
    const nodes = online.map(({ nodeId, issuer }) => ({
      nodeId,
      issuerPublicKey: issuer.publicKey,
    }));
    return listUnrotated(this.state, nodes);
  }

  check(): string | undefined {
    const trust = trustBundle(this.state);
    const [manager, one, two, offline] = this.nodes as [
      NodeIdentity,
      NodeIdentity,
      NodeIdentity,
      NodeIdentity,
    ];
    if (pemBlocks(trust).length > 2) return 'more than two root CAs are trusted';
    for (const node of [manager, one, two]) {
      if (!accepts(trust, node.certPem)) return `${node.nodeId} is not accepted`;
      if (!accepts(node.caPem, manager.certPem))
        return `${node.nodeId} does not accept the manager`;
      for (const other of [one, two])
        if (!accepts(node.caPem, other.certPem))
          return `${node.nodeId} does not accept another node`;
    }
    const inGrace = this.missed.every((atMs) => this.nowMs <= atMs + 366 * DAY_MS);
    if (!inGrace || this.missed.length > 4) return undefined;
    const retired = graceRoots(this.state, this.nowMs).map(({ rootPem }) => rootPem);
    if (!accepts([trust, ...retired].join(''), offline.certPem))
      return 'the offline node cannot renew';
    return accepts(offline.caPem, manager.certPem)
      ? undefined
      : 'the offline node does not accept the manager';
  }
}

t.test('no order of rotations, renewals and pauses locks a node out', async (t) => {
  await fc.assert(
    fc.property(
      fc.array(
        fc.record({
          op: fc.constantFrom(...OPS),
          node: fc.nat(3),
          days: fc.constantFrom(1, 100, 200),
        }),
        { minLength: 1, maxLength: 14 },
      ),
      async (ops: Op[]) => {
        const model = new Model();
        await model.start();
        for (const op of ops) {
          await model.step(op);
          const wrong = model.check();
          if (wrong !== undefined) throw new Error(`after ${op.op}: ${wrong}`);
        }
      },
    ),
    { numRuns: 25 * FUZZ_FACTOR },
  );
  t.pass('held');
});

t.test('retired root CAs are dropped after a year, or when there are more than four', async (t) => {
  const model = new Model();
  await model.start();
  const step = (op: Op['op'], days = 0) => model.step({ op, node: 1, days });
  for (let i = 0; i < 6; i++) {
    await step('start');
    await step('finish');
  }
  t.equal(model.state.retired?.length, 4);
  await step('wait', 367);
  t.equal(graceRoots(model.state, model.nowMs).length, 0);
  await step('start');
  await step('finish');
  t.equal(model.state.retired?.length, 1);
  t.notOk(JSON.stringify(model.state.retired).includes('PRIVATE'), 'without private keys');
});

const withoutOpenssl = skipUnless('openssl');

t.test(
  'openssl verifies a new certificate with an old root CA',
  { skip: withoutOpenssl },
  async (t) => {
    await withFolder(async (dir) => {
      const model = new Model();
      await model.start();
      const oldRoot = model.state.rootPem;
      for (const op of ['start', 'finish', 'start'] as const)
        await model.step({ op, node: 0, days: 0 });
      await model.renew(0);
      const [leaf = '', ...chain] = pemBlocks(model.nodes[0]?.certPem ?? '');
      t.equal(chain.length, 2);
      const file = async (name: string, text: string) => {
        await writeFile(join(dir, name), text);
        return join(dir, name);
      };
      const at = ['-x509_strict', '-purpose', 'sslserver', '-attime', String(NOW_MS / 1_000)];
      const verify = async (root: string, intermediates: string) =>
        spawnSync('openssl', [
          'verify',
          ...at,
          '-CAfile',
          await file('root.pem', root),
          ...(intermediates === '' ? [] : ['-untrusted', await file('chain.pem', intermediates)]),
          await file('leaf.pem', leaf),
        ]).status;
      t.equal(await verify(oldRoot, chain.join('')), 0);
      t.equal(await verify(oldRoot, chain.toReversed().join('')), 0);
      t.not(await verify(oldRoot, chain[0] ?? ''), 0, 'not with an incomplete chain');
      t.equal(await verify(model.state.rotation?.rootPem ?? '', ''), 0);
    });
  },
);
