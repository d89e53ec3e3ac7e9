import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { type Caller, SSH_LOGIN_PATH } from '../../../src/model/access.ts';
import { taskObject } from '../../support/tasks.ts';
import { serve, temporaryFolder } from '../harness.ts';

t.setTimeout(120_000);

const head = (request: string) => `${request} HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n`;

/** Returns the first bytes of the answer, or nothing if the connection closes. */
const ask = (socket: Socket, request: string) =>
  new Promise<string>((resolve) => {
    const onClose = () => resolve('');
    socket.once('close', onClose).once('data', (bytes) => {
      socket.off('close', onClose);
      resolve(String(bytes));
    });
    socket.write(head(request));
  });

async function start(t: Test) {
  const clients: Socket[] = [];
  t.teardown(() => clients.map((one) => one.destroy()));
  const served = await serve(t);
  const task = taskObject({});
  served.backend.taskObjects.push(task);
  served.backend.logs = async function* (_query, signal) {
    await once(signal, 'abort');
    yield [];
  };
  const open = (path = served.socketPath) => {
    const socket = connect(path).on('error', () => {});
    clients.push(socket);
    return socket;
  };
  /** Returns a function that opens a connection with a new viewer's ssh key. */
  const addKey = async (name: string) => {
    const key = { kind: 'ssh', name, role: 'viewer' };
    const { id } = (await served.call('POST', '/shoal/v1/credentials', key)).body as { id: string };
    return async () => {
      const socket = open();
      await ask(socket, `POST ${SSH_LOGIN_PATH}?credential=${id}`);
      return socket;
    };
  };
  return { ...served, open, addKey, logs: `GET /tasks/${task.id}/logs?stdout=1&follow=1` };
}

for (const [what, share] of [
  ['connections', 128],
  ['event streams', 16],
  ['log streams', 64],
] as const)
  t.test(`viewers leave ${what} to each other and to admins`, async (t) => {
    const { open, addKey, logs } = await start(t);
    const request = {
      connections: 'GET /_ping',
      'event streams': 'GET /events',
      'log streams': logs,
    }[what];
    const held: Socket[] = [];
    for (const name of ['a', 'b', 'c']) {
      const logIn = await addKey(name);
      const statuses = new Set<string>();
      for (let count = 0; count < share; count++) {
        const socket = await logIn();
        held.push(socket);
        statuses.add((await ask(socket, request)).slice(9, 12));
      }
      t.strictSame([...statuses], ['200']);
      t.match(await ask(await logIn(), request), `many ${what} of ${name} (limit: ${share})`);
    }
    const last = await addKey('d');
    t.match(await ask(await last(), request), `viewers and deployers (limit: ${3 * share})`);
    t.match(await ask(open(), request), /^HTTP\/1.1 200/, 'an admin is served');
    held[0]?.destroy();
    while (!(await ask(await last(), request)).startsWith('HTTP/1.1 200')) await delay(100);
  });

t.test('only 64 refused connections stay open', async (t) => {
  const { api, open } = await start(t);
  const accepted: Socket[] = [];
  const path = join(temporaryFolder(t), 'task');
  const server = createServer((socket) => accepted.push(socket)).listen(path);
  t.teardown(() => server.close());
  for (let count = 0; count < 200; count++) {
    open(path);
    await once(server, 'connection');
  }
  const caller: Caller = {
    role: 'viewer',
    stacks: [],
    grants: [],
    name: 'web',
    via: 'task',
    from: '',
  };
  for (const socket of accepted) api.accept(socket, () => caller);
  t.equal(accepted.filter((one) => !one.destroyed).length, 128 + 64);
});

for (const role of ['viewer', 'admin'])
  t.test(`pipelined requests keep no stream: ${role}`, async (t) => {
    const { addKey, call, open } = await start(t);
    const logIn = role === 'admin' ? open : await addKey('a');
    const countStreams = async () =>
      ((await call('GET', '/info')).body as { NEventsListener: number }).NEventsListener;
    for (const count of [2, 64]) {
      const socket = await logIn();
      socket.resume().end(head('GET /events').repeat(count));
      await new Promise((resolve) => socket.once('close', resolve));
      for (let tries = 0; tries < 100 && (await countStreams()) > 0; tries++) await delay(20);
      t.equal(await countStreams(), 0, `${count} requests`);
    }

    // With keep-alive, a request can arrive before the previous response has let go of the socket.
    const socket = await logIn();
    let answers = '';
    socket.on('data', (bytes) => {
      answers += bytes;
    });
    for (const total of [2, 4, 6]) {
      socket.write(head('GET /_ping').repeat(2));
      while (answers.split('HTTP/1.1 200').length <= total) await once(socket, 'data');
    }
    t.notOk(socket.destroyed);
  });
