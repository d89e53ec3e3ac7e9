import t from 'tap';
import { Connections } from '../../../src/gossip/io/connections.ts';
import { type Libp2pNode, libp2pPeerId } from '../../../src/gossip/io/libp2p-node.ts';
import { log, seedOf } from './planes.ts';

const PEERS = new Map([
  ['relay', await libp2pPeerId(seedOf('relay'))],
  ['target', await libp2pPeerId(seedOf('target'))],
]);
const RELAY = { id: 'relay', address: '192.0.2.1', port: 7946, state: 'alive' } as const;
const TARGET = { ...RELAY, id: 'target', address: '192.0.2.2' };

interface Scenario {
  /** What the direct dial meets. `moving` is silent too, and gets another address during the dial. */
  readonly host: 'silent' | 'refusing' | 'failing the handshake' | 'moving';
  readonly isIndirect?: boolean;
}

/** Dials a member through a fake libp2p node on which every attempt fails, and returns the attempts in order. */
async function listAttempts({ host, isIndirect = false }: Scenario): Promise<string[]> {
  const attempts: string[] = [];
  const node = Object.assign(new EventTarget(), {
    getConnections: () => [{ status: 'open', maConn: { socket: {} }, abort() {} }],
    async dial(_address: unknown, options: { onProgress(event: { type: string }): void }) {
      attempts.push('direct');
      if (host === 'moving') connections.setMembers([RELAY, { ...TARGET, address: '192.0.2.3' }]);
      if (host === 'failing the handshake') options.onProgress({ type: 'upgrader:encrypt' });
      const code = host === 'refusing' ? 'ECONNREFUSED' : 'ETIMEDOUT';
      throw Object.assign(new Error(`connect ${code}`), { code });
    },
  });
  const connections = new Connections(node as unknown as Libp2pNode, {
    self: 'self',
    bindAddress: '127.0.0.1',
    log,
    input() {},
    async openCircuit(relay) {
      attempts.push(`through ${relay}`);
      throw new Error('no circuit');
    },
  });
  connections.setAdmitted(PEERS);
  connections.setMembers([RELAY, { ...TARGET, isIndirect }]);
  node.dispatchEvent(Object.assign(new Event('peer:connect'), { detail: PEERS.get('relay') }));
  await connections.connect('target', new AbortController().signal).catch(() => {});
  connections.close();
  return attempts;
}

t.test('a member whose host is silent is dialed through a relay', async (t) => {
  t.strictSame(await listAttempts({ host: 'silent' }), ['direct', 'through relay']);
});

t.test('no relay is tried after the host has answered, or the member has moved', async (t) => {
  for (const host of ['refusing', 'failing the handshake', 'moving'] as const)
    t.strictSame(await listAttempts({ host }), ['direct'], host);
});

t.test('a member that UDP does not reach is dialed through a relay first, and once', async (t) => {
  const attempts = await listAttempts({ host: 'silent', isIndirect: true });
  t.strictSame(attempts, ['through relay', 'direct']);
});
