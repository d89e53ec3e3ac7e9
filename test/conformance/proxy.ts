import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import type { Test } from 'tap';
import { proxyHeader } from '../../src/dataplane/services/proxy/wire/proxy-protocol.ts';
import { freePort } from '../support/free-port.ts';
import {
  backend,
  client,
  ending,
  endpoint,
  inputs,
  isOpenAt,
  type OpenDriver,
  openIngress,
  readAll,
  refusal,
  warnings,
} from '../support/ingress-lab.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { run } from '../support/run.ts';
import { until } from '../support/until.ts';

const NAMES = ['127.0.0.2', '127.0.0.3', '127.0.0.4'] as const;
/** Timers may fire slightly early, and drivers read the clock once per batch of events. */
const TOLERANCE_MS = 5;

/** Tests of published TCP ports for every driver, over loopback. */
export function proxyConformance(t: Test, driver: OpenDriver): void {
  t.test('balances connections over IPv4 and IPv6', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    for (const name of NAMES) await backend(t, name, target, (socket) => socket.end(name));
    const ingress = openIngress(t, driver);
    ingress.update(
      inputs(
        'tcp',
        published,
        target,
        NAMES.map((name) => endpoint(name)),
      ),
    );
    for (const host of ['127.0.0.1', '::1']) {
      const answers = [];
      for (let i = 0; i < 3; i++) answers.push(await readAll(await client(t, published, host)));
      t.strictSame(answers.sort(), NAMES, host);
    }
  });

  t.test('sends a PROXY protocol header if configured', async (t) => {
    for (const protocol of ['v1', 'v2'] as const) {
      const [published, target] = [await freePort(), await freePort()];
      await backend(t, NAMES[0], target, (socket) => socket.pipe(socket));
      const ingress = openIngress(t, driver);
      const labels = { 'shoal.client-address': `proxy-${protocol}` };
      ingress.update(inputs('tcp', published, target, [endpoint(NAMES[0])], labels));
      const socket = await client(t, published);
      const ends = [
        { address: '127.0.0.1', port: socket.localPort ?? 0 },
        { address: '127.0.0.1', port: published },
      ] as const;
      socket.end('hello');
      t.equal(await readAll(socket), `${proxyHeader(protocol, 'tcp', ...ends).toString()}hello`);
    }
  });

  t.test('keeps both connections alive with probes', { skip: skipUnless('ss') }, async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    await backend(t, NAMES[0], target, (socket) => socket.pipe(socket));
    openIngress(t, driver).update(inputs('tcp', published, target, [endpoint(NAMES[0])]));
    const socket = await client(t, published);
    socket.write('x');
    await once(socket, 'data');
    for (const filter of [`sport = :${published}`, `dport = :${target}`]) {
      const isProbed = () => run('ss', '-tnoH', filter).includes('timer:(keepalive,');
      await t.resolves(until(`${filter} has a keepalive timer`, 5_000, isProbed));
    }
  });

  t.test('relays half-close without losing bytes', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    const body = Buffer.alloc(8 * 1024 * 1024, 'x');
    await backend(t, NAMES[0], target, async (socket) => {
      const text = await readAll(socket);
      socket.write(`${text.length} `);
      socket.end(body);
    });
    const ingress = openIngress(t, driver);
    ingress.update(inputs('tcp', published, target, [endpoint(NAMES[0])]));
    const socket = await client(t, published);
    socket.end(body);
    const answer = await readAll(socket);
    t.equal(answer.length, body.length + String(body.length).length + 1);
    t.ok(answer.startsWith(`${body.length} `));
  });

  t.test('applies backpressure from a slow reader', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    let sent = 0;
    await backend(t, NAMES[0], target, (socket) => {
      const chunk = Buffer.alloc(65_536);
      const more = () => {
        do sent += chunk.length;
        while (sent < 256 * 1024 * 1024 && socket.write(chunk));
      };
      socket.on('drain', more);
      more();
    });
    const ingress = openIngress(t, driver);
    ingress.update(inputs('tcp', published, target, [endpoint(NAMES[0])]));
    const socket = await client(t, published);
    socket.pause();
    let before = -1;
    while (sent === 0 || before !== sent) {
      before = sent;
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
    t.ok(sent > 0 && sent < 64 * 1024 * 1024, `${sent} bytes were buffered`);
  });

  t.test('relays resets in both directions', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    let served: (code: string) => void = () => undefined;
    const seen = new Promise<string>((resolve) => {
      served = resolve;
    });
    await backend(t, NAMES[0], target, (socket) => {
      socket.once('data', (data) => {
        if (data.toString() === 'break') socket.resetAndDestroy();
        else {
          void ending(socket).then(served);
          socket.write('hello');
        }
      });
    });
    const ingress = openIngress(t, driver);
    ingress.update(inputs('tcp', published, target, [endpoint(NAMES[0])]));
    const broken = await client(t, published);
    broken.write('break');
    t.equal(await ending(broken), 'ECONNRESET');

    const breaking = await client(t, published);
    breaking.write('x');
    await once(breaking, 'data');
    breaking.resetAndDestroy();
    t.equal(await seen, 'ECONNRESET');
    await until(() => {
      const ends = ingress.stats().ports[0]?.ends;
      return ends?.backend_reset === 1 && ends.client_reset === 1;
    });
  });

  t.test('closes a client whose task resets while its FIN is being relayed', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    const server = await backend(t, NAMES[0], target, (socket) => socket.write('hello'));
    const accepted = once(server, 'connection');
    openIngress(t, driver).update(inputs('tcp', published, target, [endpoint(NAMES[0])]));
    const socket = await client(t, published);
    await once(socket, 'data');
    const [task] = (await accepted) as [Socket];
    // The proxy reads the task's FIN, and in the same turn writes more than once to its closed socket.
    task.destroy();
    socket.write(Buffer.alloc(100_000));
    await until(() => {
      socket.write('x');
      return socket.destroyed;
    });
    t.pass('the proxy has closed its socket');
  });

  t.test('skips tasks that refuse, and resets the client if none is left', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    await backend(t, NAMES[1], target, (socket) => socket.end('taken'));
    const ingress = openIngress(t, driver);
    ingress.update(
      inputs(
        'tcp',
        published,
        target,
        NAMES.map((name) => endpoint(name)),
      ),
    );
    for (let i = 0; i < 6; i++) t.equal(await readAll(await client(t, published)), 'taken');
    await until(() => (ingress.stats().ports[0]?.connectFailures ?? 0) >= 6);
    ingress.update(inputs('tcp', published, target, [endpoint(NAMES[0])]));
    t.equal(await refusal(published), 'ECONNRESET');
    ingress.update(inputs('tcp', published, target, []));
    t.equal(await refusal(published), 'ECONNRESET');
    await until(() => {
      const ends = ingress.stats().ports[0]?.ends;
      return ends?.unreachable === 1 && ends.no_backend === 1;
    });
  });

  t.test('ejects a task that accepts but does not respond, and readmits it', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    let isStuck = true;
    // Only marked requests count: those that were in flight at the ejection may arrive at any time.
    const marked = { quick: 0, stuck: 0 };
    await backend(t, NAMES[0], target, (socket) =>
      socket.once('data', (request) => {
        if (String(request) === 'm') marked.quick += 1;
        socket.end('quick');
      }),
    );
    await backend(t, NAMES[1], target, (socket) =>
      socket.once('data', (request) => {
        if (String(request) === 'm') marked.stuck += 1;
        if (!isStuck) socket.end('again');
      }),
    );
    const ingress = openIngress(t, driver);
    const endpoints = [endpoint(NAMES[0]), endpoint(NAMES[1])];
    const labels = { 'shoal.outlier.ejection': '300ms', 'shoal.outlier.failures': '3' };
    ingress.update(inputs('tcp', published, target, endpoints, labels));
    const answers: string[] = [];
    const ask = async (request = 'x') => {
      const socket = await client(t, published);
      socket.write(request);
      void readAll(socket).then((answer) => answers.push(answer));
    };
    const asking = setInterval(() => void ask(), 20);
    t.teardown(() => clearInterval(asking));
    const isEjected = () => {
      const { known, ready, ejected } = ingress.stats().ports[0]?.backends ?? {};
      return known === 2 && ready === 2 && ejected === 1;
    };
    await until(isEjected);
    await Promise.all(Array.from({ length: 8 }, () => ask('m')));
    await until(() => marked.quick + marked.stuck >= 8);
    t.ok(marked.stuck <= 1, 'one on probation at most', marked);
    isStuck = false;
    await until(() => answers.includes('again'));
  });

  t.test('ejects a slow task, and measures response times', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    const waits: (number | undefined)[] = [];
    let [sentMs, reportedMs] = [0, 0];
    const ingress = openIngress(t, (policy) =>
      driver({
        ...policy,
        responded: (listener, ticket, waitedMs) => {
          waits.push(waitedMs);
          reportedMs = performance.now();
          policy.responded(listener, ticket, waitedMs);
        },
      }),
    );
    await backend(t, NAMES[0], target, (socket) => socket.once('data', () => socket.end('quick')));
    await backend(t, NAMES[1], target, (socket) =>
      socket.once('data', () => setTimeout(() => socket.end('late'), 250)),
    );
    const endpoints = [endpoint(NAMES[0]), endpoint(NAMES[1])];
    ingress.update(inputs('tcp', published, target, endpoints));
    const ask = async () => {
      const socket = await client(t, published);
      await new Promise((resolve) => setTimeout(resolve, 50));
      sentMs = performance.now();
      socket.end('x');
      return readAll(socket);
    };
    // The proxy's measurement lies between the task's delay and what the client observed, however slow the machine is.
    const replies: string[] = [];
    for (const index of [0, 1]) {
      const reply = await ask();
      replies.push(reply);
      await until(() => waits.length > index);
      const waitedMs = Number(waits[index]);
      t.ok(waitedMs >= (reply === 'late' ? 250 - TOLERANCE_MS : 0), `${reply}: ${waitedMs} ms`);
      t.ok(waitedMs <= reportedMs - sentMs + TOLERANCE_MS, 'counted from the client’s data');
    }
    t.strictSame(replies.sort(), ['late', 'quick']);

    const asking = setInterval(() => void ask(), 10);
    t.teardown(() => clearInterval(asking));
    await until(() => ingress.stats().ports[0]?.backends.ejected === 1);
    const again = await Promise.all(Array.from({ length: 6 }, ask));
    t.notOk(again.includes('late'), 'the slow task gets no more connections');
    clearInterval(asking);
    await until(() => ingress.stats().ports[0]?.active === 0);

    ingress.update(inputs('tcp', published, target, [endpoint(NAMES[2])]));
    await backend(t, NAMES[2], target, (socket) => socket.end('220 hello'));
    waits.length = 0;
    await readAll(await client(t, published));
    await until(() => waits.length > 0);
    t.equal(waits.at(-1), undefined, 'no response time if the task sends first');
  });

  t.test('keeps connections to a draining task until it is removed', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    for (const name of NAMES)
      await backend(t, name, target, (socket) => {
        socket.on('data', (data) => socket.write(`${name} ${data.toString()}`));
      });
    const ingress = openIngress(t, driver);
    ingress.update(inputs('tcp', published, target, [endpoint(NAMES[0])]));
    const old = await client(t, published);
    const say = async (text: string) => {
      old.write(text);
      return String((await once(old, 'data'))[0]);
    };
    t.equal(await say('1'), `${NAMES[0]} 1`);
    ingress.update(
      inputs('tcp', published, target, [endpoint(NAMES[0], 'draining'), endpoint(NAMES[1])]),
    );
    for (let i = 0; i < 4; i++) {
      const fresh = await client(t, published);
      fresh.write('x');
      t.equal(String((await once(fresh, 'data'))[0]), `${NAMES[1]} x`);
    }
    t.equal(await say('2'), `${NAMES[0]} 2`, 'the old connection continues');
    ingress.update(inputs('tcp', published, target, [endpoint(NAMES[1])]));
    t.equal(await ending(old), 'ECONNRESET', 'the task was removed');
  });

  t.test('reports a port in use, and opens it when it is free', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    await backend(t, NAMES[0], target, (socket) => socket.end('here'));
    const other = createServer((socket) => socket.end('other')).listen(published, '::');
    await once(other, 'listening');
    const ingress = openIngress(t, driver);
    ingress.update(inputs('tcp', published, target, [endpoint(NAMES[0])]));
    while (ingress.problems().length === 0) await new Promise((resolve) => setImmediate(resolve));
    const message = `port ${published}/tcp is in use on this node by another process: stop it, or publish another port`;
    t.match(ingress.problems(), [{ key: `tcp/${published}`, serviceName: 'web', message }]);
    t.ok(warnings.includes(message));
    t.equal(ingress.stats().ports[0]?.open, false);
    other.close();
    await once(other, 'close');
    while (ingress.problems().length > 0) await new Promise((resolve) => setImmediate(resolve));
    t.equal(await readAll(await client(t, published)), 'here');
  });

  t.test('resets all connections to a removed task, however they reached it', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    await backend(t, NAMES[0], target, (socket) => socket.write('hello'));
    const ingress = openIngress(t, driver);
    const endings: Promise<string>[] = [];
    for (const mode of ['snat', 'proxy-v2']) {
      const labels = { 'shoal.client-address': mode };
      ingress.update(inputs('tcp', published, target, [endpoint(NAMES[0])], labels));
      const socket = await client(t, published);
      await once(socket, 'data');
      endings.push(ending(socket));
    }
    ingress.update(inputs('tcp', published, target, []));
    t.strictSame(await Promise.all(endings), ['ECONNRESET', 'ECONNRESET']);
  });

  t.test('keeps connections of a removed service', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    await backend(t, NAMES[0], target, (socket) => {
      socket.on('data', (data) => socket.write(data));
    });
    const ingress = openIngress(t, driver);
    ingress.update(inputs('tcp', published, target, [endpoint(NAMES[0])]));
    const old = await client(t, published);
    old.write('a');
    await once(old, 'data');
    ingress.update({ services: [], endpoints: [], hostPorts: [] });
    old.write('b');
    t.equal(String((await once(old, 'data'))[0]), 'b');
    t.strictSame(ingress.stats().ports, []);
  });

  t.test('balances strictly round-robin while backends change', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    for (const name of NAMES) await backend(t, name, target, (socket) => socket.end(name));
    const ingress = openIngress(t, driver);
    const ask = async (count: number) => {
      const answers: string[] = [];
      for (let i = 0; i < count; i++) answers.push(await readAll(await client(t, published)));
      return answers;
    };
    const all = NAMES.map((name) => endpoint(name));
    ingress.update(inputs('tcp', published, target, all));
    const round = await ask(3);
    t.strictSame([...round].sort(), NAMES);
    t.strictSame(
      await ask(61),
      Array.from({ length: 61 }, (_, i) => round[i % 3]),
    );
    ingress.update(inputs('tcp', published, target, all));
    t.strictSame(await ask(2), [round[1], round[2]], 'an update does not change the order');
    const without = all.filter(({ taskId }) => taskId !== round[1]);
    ingress.update(inputs('tcp', published, target, without));
    t.strictSame(await ask(4), [round[0], round[2], round[0], round[2]]);
    const countActive = () =>
      ingress.stats().ports[0]?.tasks.find(({ taskId }) => taskId === round[0])?.active ?? 0;
    // The clients keep their side open.
    t.equal(countActive(), 24, 'preselected backends are not active flows');
    await ask(20);
    t.equal(countActive(), 34);
    t.strictSame(await ask(2), [round[0], round[2]], 'reading statistics keeps the order');
  });

  t.test('balances by weight and by client', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    for (const name of NAMES) await backend(t, name, target, (socket) => socket.end(name));
    const ingress = openIngress(t, driver);
    const endpoints = NAMES.map((name, i) => ({ ...endpoint(name), slot: i + 1 }));
    const counts = async (labels: Readonly<Record<string, string>>, count: number) => {
      ingress.update(inputs('tcp', published, target, endpoints, labels));
      const answers = new Map<string, number>();
      for (let i = 0; i < count; i++) {
        const answer = await readAll(await client(t, published));
        answers.set(answer, (answers.get(answer) ?? 0) + 1);
      }
      return answers;
    };
    const weighed = await counts(
      { 'shoal.balance': 'wrr', 'shoal.balance.weights': '1=3,2=2' },
      36,
    );
    t.strictSame([...weighed].sort(), [
      [NAMES[0], 18],
      [NAMES[1], 12],
      [NAMES[2], 6],
    ]);
    t.equal((await counts({ 'shoal.balance': 'sh' }, 6)).size, 1, 'one client, one task');
  });

  t.test('resets new connections of clients denied by labels', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    await backend(t, NAMES[0], target, (socket) => socket.pipe(socket));
    const ingress = openIngress(t, driver);
    const label = (labels: Readonly<Record<string, string>>) =>
      ingress.update(inputs('tcp', published, target, [endpoint(NAMES[0])], labels));
    const echo = async (socket: Socket) => {
      socket.write('x');
      return String((await once(socket, 'data'))[0]);
    };
    label({});
    const old = await client(t, published);
    t.equal(await echo(old), 'x');
    label({ 'shoal.allow-from': '127.0.0.9/32' });
    for (let i = 0; i < 3; i++) t.equal(await refusal(published), 'ECONNRESET');
    const other = connect({ port: published, host: '127.0.0.1', localAddress: '127.0.0.9' });
    t.teardown(() => other.destroy());
    t.equal(await echo(other), 'x');
    t.equal(await echo(old), 'x', 'open connections continue');
    await until(() => ingress.flows('web', 9).total === 2);
    const { total, flows } = ingress.flows('s1', 9);
    t.equal(total, 2);
    t.match(
      flows.sort((a, b) => a.client.localeCompare(b.client)),
      [['127.0.0.1', old.localPort] as const, ['127.0.0.9', other.localPort] as const].map(
        ([client, clientPort]) => ({
          client,
          clientPort,
          port: `tcp/${published}`,
          serviceId: 's1',
          serviceName: 'web',
          taskId: NAMES[0],
          backend: `${NAMES[0]}:${target}`,
          ageMs: Number,
        }),
      ),
    );
    t.match(ingress.flows(undefined, 1), { total: 2, flows: { length: 1 } });
    t.strictSame(ingress.flows('other', 9), { total: 0, flows: [] });

    label({ 'shoal.connections-max': '3' });
    const third = await client(t, published);
    t.equal(await echo(third), 'x');
    t.equal(await refusal(published), 'ECONNRESET');
    third.destroy();
    await until(() => ingress.stats().ports[0]?.active === 2);
    t.equal(await echo(await client(t, published)), 'x');

    label({ 'shoal.rate': '1/s', 'shoal.allow-from': '127.0.0.0/8' });
    t.equal(await echo(await client(t, published)), 'x');
    t.equal(await refusal(published), 'ECONNRESET');
    await until(() => ingress.stats().ports[0]?.ends.refused === 5);
    t.strictSame(ingress.stats().ports[0]?.refusals, {
      allow_from: 3,
      connections_max: 1,
      rate: 1,
    });
    label({});
    for (let i = 0; i < 3; i++) t.equal(await echo(await client(t, published)), 'x');
  });

  t.test('listens on bound addresses only, and moves while connections continue', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    await backend(t, NAMES[0], target, (socket) => socket.pipe(socket));
    const own = ['127.0.0.1', '127.0.0.9', '::1'].map((address) => ({ address, ifname: 'lo' }));
    const ingress = openIngress(t, driver, { ownAddresses: () => own });
    const bindTo = (bind: string | undefined) => {
      const labels: Record<string, string> = bind === undefined ? {} : { 'shoal.bind': bind };
      ingress.update(inputs('tcp', published, target, [endpoint(NAMES[0])], labels));
    };
    bindTo(undefined);
    const old = await client(t, published);
    old.write('x');
    await once(old, 'data');
    const all = ['127.0.0.1', '127.0.0.9', '::1'];
    for (const [bind, places] of [
      ['::1', ['::1']],
      ['127.0.0.0/8', ['127.0.0.1', '127.0.0.9']],
      ['lo', all],
      ['::', ['::1']],
      ['nowhere0', []],
      [undefined, ['::']],
      ['127.0.0.9,::1', ['127.0.0.9', '::1']],
    ] as const) {
      bindTo(bind);
      await until(() => ingress.stats().ports[0]?.openAt.join() === places.join());
      for (const address of all)
        t.equal(
          await isOpenAt(published, address),
          places.some((place) => place === '::' || place === address),
          `${bind}: ${address}`,
        );
    }
    old.write('x');
    t.equal(String((await once(old, 'data'))[0]), 'x');

    const taken = await backend(t, '127.0.0.10', published, () => undefined);
    own.push({ address: '127.0.0.10', ifname: 'lo' }, { address: '127.0.0.11', ifname: 'lo' });
    bindTo('127.0.0.10,127.0.0.11,192.0.2.77');
    await until(() => ingress.problems().length === 1);
    t.match(
      ingress.problems()[0]?.message,
      / is in use on this node at 127\.0\.0\.10 by another process/,
    );
    t.match(ingress.stats().ports, [{ open: false, openAt: ['127.0.0.11'] }]);
    own.push({ address: '192.0.2.77', ifname: 'eth0' });
    taken.close();
    await until(() => ingress.problems().length === 0);
    t.match(ingress.stats().ports, [{ open: true, openAt: ['127.0.0.10', '127.0.0.11'] }]);
    own.pop();
    own.pop();
    await until(() => ingress.stats().ports[0]?.openAt.join() === '127.0.0.10');
    t.notOk(await isOpenAt(published, '127.0.0.11'), 'an address that was removed');
  });

  t.test('relays protocols in which the server speaks first, and counts bytes', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    await backend(t, NAMES[0], target, (socket) => {
      socket.write('220 hello\n');
      socket.once('data', (data) => socket.end(`bye ${data.toString()}`));
    });
    const ingress = openIngress(t, driver);
    ingress.update(inputs('tcp', published, target, [endpoint(NAMES[0])]));
    const sockets = await Promise.all(Array.from({ length: 40 }, () => client(t, published)));
    await Promise.all(
      sockets.map(async (socket) => {
        t.equal(String((await once(socket, 'data'))[0]), '220 hello\n');
        const rest = readAll(socket);
        socket.end('quit');
        t.equal(await rest, 'bye quit');
      }),
    );
    await until(() => ingress.stats().ports[0]?.ends.closed === 40);
    t.strictSame(ingress.flows(undefined, 99), { total: 0, flows: [] });
    t.match(ingress.stats(), {
      flows: 0,
      ports: [{ accepted: 40, active: 0, connects: 40, bytesUp: 160, bytesDown: 720 }],
    });
  });

  t.test('relays what a task sent before it closed the connection', async (t) => {
    const [published, target] = [await freePort(), await freePort()];
    await backend(t, NAMES[0], target, (socket) => {
      socket.pause();
      socket.write('too large', () => setTimeout(() => socket.destroy(), 20));
    });
    const ingress = openIngress(t, driver);
    ingress.update(inputs('tcp', published, target, [endpoint(NAMES[0])]));
    const socket = await client(t, published);
    socket.write(Buffer.alloc(32 * 1024));
    t.equal(String((await once(socket, 'data'))[0]), 'too large');
    t.ok(['ECONNRESET', 'EPIPE', 'end'].includes(await ending(socket)));
  });
}
