import t from 'tap';
import { createAuthority } from '../../../src/control/identity/index.ts';
import { connectTls } from '../../../src/control/transport/connect.ts';
import { Listener } from '../../../src/control/transport/listener.ts';
import { ALPN_CA } from '../../../src/control/wire/protocol.ts';
import { SILENT } from '../../support/storage-model.ts';
import { HOST, issueIdentity } from '../identity/world.ts';
import { nodeId } from '../support.ts';

// Shoal sets no groups, so this fails if either end restricts them, or if Node's default changes.
t.test('the control port negotiates a post-quantum key exchange', async (t) => {
  const authority = await createAuthority(Date.now());
  const listener = await Listener.open({
    ...(await issueIdentity(authority, nodeId('a'), 'manager')),
    listen: { address: HOST, port: 0 },
    log: SILENT,
    protocols: [ALPN_CA],
    onSocket: (socket) => socket.on('error', () => {}),
  });
  t.teardown(() => listener.close());
  const member = await issueIdentity(authority, nodeId('b'), 'worker');
  for (const [who, credentials] of Object.entries({ 'a joining node': {}, 'a member': member })) {
    const remote = { address: HOST, port: listener.port };
    const socket = await connectTls({ ...credentials, remote, alpn: ALPN_CA, timeoutMs: 20_000 });
    t.has(socket.getEphemeralKeyInfo(), { name: 'X25519MLKEM768' }, who);
    socket.destroy();
  }
});
