import { createServer, type TLSSocket } from 'node:tls';
import t from 'tap';
import { ALPN_FORWARD, ForwardClients } from '../../../src/control/forward/index.ts';
import { ForwardServer } from '../../../src/control/forward/io/server.ts';
import { createAuthority, type NodeIdentity } from '../../../src/control/identity/index.ts';
import { connectManager } from '../../../src/control/manager/manager-connection.ts';
import type { ControlAddress } from '../../../src/control/wire/model.ts';
import { until } from '../../support/until.ts';
import { echo, FORWARD_WAIT, ME, OTHER } from '../forward/support.ts';
import { issueIdentity } from '../identity/world.ts';
import { nodeId, silent } from '../support.ts';

const HOST = '127.0.0.1';

/** A server of `shoal-forward/1` with this identity. */
async function serve({ keyPem, certPem, caPem }: NodeIdentity) {
  const server = new ForwardServer({ log: silent, propose: echo, methods: {} });
  const tls = createServer({
    key: keyPem,
    cert: certPem,
    ca: caPem,
    ALPNProtocols: [ALPN_FORWARD],
    minVersion: 'TLSv1.3',
    requestCert: true,
  });
  const sockets = new Set<TLSSocket>();
  tls.on('secureConnection', (socket) => {
    sockets.add(socket);
    server.accept(socket, ME);
  });
  await new Promise<void>((resolve) => tls.listen(0, HOST, resolve));
  const { port } = tls.address() as { port: number };
  return {
    server,
    remote: { address: HOST, port },
    close: () => {
      server.close();
      for (const socket of sockets) socket.destroy();
      tls.close();
    },
  };
}

t.test('connects only to the manager with the expected node id', async (t) => {
  const authority = await createAuthority(Date.now());
  const mine = await issueIdentity(authority, ME, 'manager');
  const other = await serve(await issueIdentity(authority, OTHER, 'manager'));
  const third = await serve(await issueIdentity(authority, nodeId('third'), 'manager'));
  const worker = await serve(await issueIdentity(authority, OTHER, 'worker'));
  const foreign = await createAuthority(Date.now());
  const stranger = await serve(await issueIdentity(foreign, OTHER, 'manager'));
  let moved: Awaited<ReturnType<typeof serve>> | undefined;
  const clients = new ForwardClients({
    log: silent,
    dial: (id, address, signal) =>
      connectManager({
        nodeId: id,
        remote: moved?.remote ?? address,
        alpn: ALPN_FORWARD,
        credentials: mine,
        signal,
      }),
  });
  const ask = (address: ControlAddress, timeoutMs: number) =>
    clients.of({ nodeId: OTHER, address }).propose('d', { kind: 'x' }, { timeoutMs });
  for (const wrong of [third, worker, stranger])
    t.match(await ask(wrong.remote, 300), { kind: 'unanswered', sent: false });
  t.match(await ask(other.remote, 5_000), { kind: 'done', id: 'd' });
  t.equal(third.server.stats().proposals + worker.server.stats().proposals, 0);
  t.equal(clients.of({ nodeId: OTHER, address: other.remote }).stats().connected, true);

  // The manager changes its address.
  other.close();
  await until(
    'the connection is closed',
    FORWARD_WAIT,
    () => !clients.of({ nodeId: OTHER, address: other.remote }).stats().connected,
  );
  moved = await serve(await issueIdentity(authority, OTHER, 'manager'));
  t.match(await ask(other.remote, 5_000), { kind: 'done', id: 'd' });
  t.equal(moved.server.stats().proposals, 1);

  const client = clients.of({ nodeId: OTHER, address: moved.remote });
  clients.close();
  t.match(await client.propose('d', { kind: 'x' }, { timeoutMs: 100 }), { reason: 'closed' });
  for (const one of [third, worker, stranger, moved]) one.close();
});
