import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { buffer, text } from 'node:stream/consumers';
import t from 'tap';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { findRunningTask } from '../../src/cli/service/running-task.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { shoalArgv, TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS, must, run, start, type Teardown } from './support/process.ts';

const [ECHO, DIGEST, FLOOD, REPORT] = [7000, 7001, 7002, 7003];
/** The last port is bound to the task's overlay address, and the others to its loopback. */
const SERVER = `
const listen = (port, host, serve) =>
  net.createServer({ allowHalfOpen: true }, (s) => serve(s.on('error', () => {}))).listen(port, host);
let flooded = 0, floods = 0;
listen(${ECHO}, '127.0.0.1', (s) => s.pipe(s));
listen(${DIGEST}, '127.0.0.1', (s) => s.pipe(require('crypto').createHash('sha256').setEncoding('hex')).pipe(s));
listen(${FLOOD}, '127.0.0.1', (s) => {
  const more = () => s.write(Buffer.alloc(65536), (error) => error || (flooded += 65536, more()));
  floods++, more(), s.on('close', () => floods--);
});
listen(${REPORT}, os.networkInterfaces().eth0[0].address, (s) => s.end(JSON.stringify({ task: process.env.TASK, flooded, floods })));`;

/** Sends requests on four connections until SIGTERM, and prints how they ended. */
const LOAD = `
const counts = { ok: 0, failed: 0 };
const ask = () => http.get('http://127.0.0.1:8080/', { agent: false }, (r) => {
  r.on('end', () => next(r.statusCode === 200)).on('error', () => next(false)).resume();
}).on('error', () => next(false));
const next = (isOk) => { if (counts[isOk ? 'ok' : 'failed']++ === 0) console.error('started'); setTimeout(ask, 15); };
for (let i = 0; i < 4; i++) ask();
const end = () => counts.ok + counts.failed <= 50 ? setTimeout(end, 15) : process.stdout.write(JSON.stringify(counts), () => process.exit());
process.on('SIGTERM', end);`;

/** Runs a command on a terminal of 40 by 100, and resizes that when the command has printed its size. */
const TERMINAL = `
import fcntl, os, pty, struct, sys, termios
resize = lambda fd, *size: fcntl.ioctl(fd, termios.TIOCSWINSZ, struct.pack('4H', *size, 0, 0))
pid, fd = pty.fork()
if pid == 0:
    resize(0, 40, 100)
    os.execv(sys.argv[1], sys.argv[1:])
seen = b''
for wanted, act in [(b'40 100', lambda: resize(fd, 50, 120)), (b'50 120', lambda: os.write(fd, b'\\x03'))]:
    while wanted not in seen: seen += os.read(fd, 999)
    act()
print(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))`;

const skip = skipUnless('lab', 'python3');

t.test('exec, port-forward and rebalance', { skip, timeout: 240_000 }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 2 });
  const argv = (node: string, ...args: string[]) => [
    ...['env', `SHOAL_SOCKET=${lab.lab.node(node).socket}`],
    ...shoalArgv,
    ...args,
  ];
  const shoal = (line: string, ...more: string[]) => argv('node1', ...line.split(' '), ...more);
  const manager = new AgentClient(lab.lab.node('node1').socket);
  await lab.createNetwork('mesh');
  const quick = '--update-monitor 500ms --stop-grace-period 1s --label shoal.drain=1s';
  const web = `--name web --replicas 4 -p 8080:8080 ${quick} --constraint node.hostname==node1`;
  const db = `--name db --network mesh ${quick} --constraint node.hostname==node2 -e TASK={{.Task.ID}}`;
  await Promise.all([
    must(shoal(`service create ${web} host shoal hello`)),
    must(shoal(`service create ${db} --user root host`, process.execPath, '-e', SERVER)),
    must(
      shoal(
        'service create --name open --network host --constraint node.hostname==node2 host sleep 999',
      ),
    ),
  ]);

  await t.test('exec passes streams, options and the exit code, on both nodes', async (t) => {
    const script = 'cat; echo $A $PWD $(id -un); echo oops >&2; exit 4';
    const options = '-i -e A=b -u nobody -w /usr';
    const execs = ['db', 'web.2'].map((task) =>
      run(shoal(`service exec ${options} ${task} sh -c`, script), { input: 'typed\n' }),
    );
    for (const finished of await Promise.all(execs))
      t.strictSame(finished, {
        code: 4,
        signal: null,
        stdout: 'typed\nb /usr nobody\n',
        stderr: 'oops\n',
      });
    const [missing, slot, worker] = await Promise.all([
      run(shoal('service exec db -- no-such-command')),
      run(shoal('service exec web.9 true')),
      run(argv('node2', 'service', 'exec', 'db', 'true')),
    ]);
    t.equal(missing.code, 127);
    t.match(slot, { code: 125, stderr: /^shoal: task web\.9 is not running: .* web\.1, web\.2/ });
    t.match(worker, { code: 125, stderr: /run the command on a manager \(node1\)/ });
  });

  await t.test('exec enters starting tasks, which only their cluster can reach', async (t) => {
    const flags = `-d --network mesh ${quick} --health-cmd false --health-start-period 1h -e TASK={{.Task.ID}}`;
    const exec = (task: string, ...command: string[]) =>
      run(shoal(`service exec ${task}`, ...command));
    const create = async (n: number) => {
      const placed = `--name member${n} --constraint node.hostname==node${n}`;
      await must(
        shoal(`service create ${flags} ${placed} --user root host`, process.execPath, '-e', SERVER),
      );
      return until(`member${n} has started`, EVENT_TIMEOUT_MS, async () => {
        const { code, stdout } = await exec(`member${n}`, 'printenv', 'TASK');
        return code === 0 && stdout.trim();
      });
    };
    const [first, second] = await Promise.all([create(1), create(2)]);
    const ask = (from: string, to: string) =>
      exec(from, 'bash', '-c', `cat </dev/tcp/${to}/${REPORT}`);
    for (const [name, id] of Object.entries({ member1: first, member2: second }))
      await until(`${name} replies`, EVENT_TIMEOUT_MS, async () =>
        (await ask(`member1.${first.slice(0, 12)}`, name)).stdout.includes(id),
      );
    t.match(await ask('db', 'member2'), { code: 1, stderr: /Connection refused/ });
    await must(shoal('service rm member1 member2'));
  });

  await t.test('exec passes signals, and follows the size of its terminal', async (t) => {
    const trapping = start(
      t,
      shoal('service exec db sh -c', 'trap "exit 7" TERM; echo set; sleep 99 & wait'),
    );
    await until('the trap is set', EVENT_TIMEOUT_MS, () => trapping.output().includes('set'));
    t.equal((await trapping.stop('SIGTERM')).code, 7);
    const sizes = shoal('service exec -it db sh -c', 'while stty size; do sleep 0.1; done');
    t.equal(await must(['python3', '-c', TERMINAL, '/usr/bin/env', ...sizes]), '130\n');
  });

  async function forward(t: Teardown, target: string, ...ports: number[]) {
    const running = start(t, shoal(`port-forward ${target}`, ...ports.map((port) => `:${port}`)));
    const local = await until('it listens', EVENT_TIMEOUT_MS, () => {
      const found = [...running.output().matchAll(/^Forwarding 127\.0\.0\.1:(\d+) /gm)];
      return found.length === ports.length && found.map(([, port]) => Number(port));
    });
    const open = (port: number): Socket =>
      connect({ host: '127.0.0.1', port: local[ports.indexOf(port)] ?? 0, allowHalfOpen: true });
    return { running, open };
  }

  await t.test('port-forward relays connections to the ports inside a task', async (t) => {
    const { running, open } = await forward(t, 'db', ECHO, DIGEST, FLOOD, REPORT, 9);
    const report = async () => JSON.parse(await text(open(REPORT).end()));
    const closed = once(open(9), 'error');
    const data = randomBytes(8 << 20);
    t.ok((await buffer(open(ECHO).end(data))).equals(data), 'both directions at once');
    const digest = createHash('sha256').update(data).digest('hex');
    t.equal(await text(open(DIGEST).end(data)), digest, 'the answer follows a half-close');
    const many = Array.from({ length: 80 }, (_, i) => `${i}`);
    t.strictSame(await Promise.all(many.map((one) => text(open(ECHO).end(one)))), many);

    const unread = open(FLOOD).end();
    const seen: number[] = [];
    await until('the sender stalls', EVENT_TIMEOUT_MS, async () => {
      seen.unshift((await report()).flooded);
      return seen[0] !== 0 && seen[0] === seen[3];
    });
    t.ok((seen[0] ?? 0) < 64 << 20, `${seen[0]} bytes are buffered`);
    unread.destroy();
    await until(
      'the task sees the reset',
      EVENT_TIMEOUT_MS,
      async () => (await report()).floods === 0,
    );

    t.match((await closed)[0], { code: 'ECONNRESET' });
    await until('the refusal is explained', EVENT_TIMEOUT_MS, () =>
      running.output().includes('failed: task db.1 does not listen on port 9'),
    );
    const { task } = await report();
    await must(shoal('service update --detach --force db'));
    await until('the successor answers', EVENT_TIMEOUT_MS, async () =>
      report().then(
        (answer) => answer.task !== task,
        () => false,
      ),
    );
    t.match(await running.stop('SIGINT'), { code: 0, stderr: /go to db\.1 on node2/ });
  });

  await t.test('an interrupted port-forward resets its connections, and fails', async (t) => {
    const { running, open } = await forward(t, 'db', ECHO);
    const client = open(ECHO);
    client.write('hello');
    await once(client, 'data');
    const ended = Promise.race([once(client, 'end'), once(client, 'error')]).catch((error) => [
      error,
    ]);
    t.match(await running.stop('SIGTERM'), { code: 1, stderr: /still open \(1\) have been reset/ });
    t.match((await ended)[0], { code: 'ECONNRESET' });
  });

  await t.test(
    'a forwarded port reaches only the task, and only for those who may exec',
    async (t) => {
      const pathOf = async (name: string, port: number) => {
        const { nodeId, id } = await findRunningTask(manager, name);
        return `/shoal/v1/nodes/${nodeId}/tasks/${id}/ports/${port}`;
      };
      const [own, gossip] = await Promise.all([pathOf('web', 8080), pathOf('db', 7946)]);
      const local = await manager.upgrade(own);
      t.match(await text(local.end('GET / HTTP/1.0\r\n\r\n')), /Hello from task web\.1/);
      const worker = new AgentClient(lab.lab.node('node2').socket);
      await t.rejects(worker.upgrade(own), /HTTP status 403/);
      await t.rejects(manager.upgrade(await pathOf('open', 7946)), /uses the network of its host/);
      await t.rejects(manager.upgrade(gossip), /task db\.1 does not listen on port 7946/);
      await until('no tunnel stays open', EVENT_TIMEOUT_MS, async () => {
        const status = (await lab.status('node2')).gossip as unknown as {
          records: { tunnels: number };
        };
        return status.records.tunnels < 5;
      });
    },
  );

  await t.test('rebalance fails no request, and can be interrupted', async (t) => {
    await must(shoal('service update web --detach --constraint-rm node.hostname==node1'));
    await must(shoal('service rm db open'));
    const plan = await until('the other services are gone', EVENT_TIMEOUT_MS, async () => {
      const lines = await must(shoal('service rebalance --dry-run'));
      return lines.startsWith('TASK') && lines;
    });
    t.equal(plan, 'TASK    FROM    TO\nweb.3   node1   node2\nweb.4   node1   node2\n');
    const load = start(t, lab.lab.commandIn('node1', [process.execPath, '-e', LOAD]));
    await until('the load runs', EVENT_TIMEOUT_MS, () => load.output().includes('started'));
    const tasksOn = async (node: string) =>
      manager.get(
        `/tasks?filters=${encodeURIComponent(JSON.stringify({ service: ['web'], node: [node] }))}`,
      );
    const first = start(t, shoal('service rebalance'));
    await until(
      'a move has begun',
      EVENT_TIMEOUT_MS,
      async () => (await tasksOn('node2')).length > 0,
    );
    t.match(await first.stop('SIGINT'), { code: 130, stderr: /finish the current move/ });
    t.equal(
      await must(shoal('service rebalance web')),
      'moving web.4 from node1 to node2 (1/1)\nMoved 1 task.\n',
    );
    await until(
      'two tasks are left on node1',
      EVENT_TIMEOUT_MS,
      async () =>
        (await tasksOn('node1')).filter(({ Status }) => Status.State === 'running').length === 2,
    );
    const { ok, failed } = JSON.parse((await load.stop()).stdout);
    t.ok(ok > 50, `${ok} requests`);
    t.equal(failed, 0);
    t.match(await tasksOn('node2'), [
      { Status: { State: 'running' } },
      { Status: { State: 'running' } },
    ]);
    t.equal(await must(shoal('service rebalance')), 'No task needs to move.\n');
  });

  await t.test('a forwarded connection is reset when its node is lost', async (t) => {
    await must(shoal(`service create ${db} --user root host`, process.execPath, '-e', SERVER));
    const { running, open } = await forward(t, 'db', ECHO);
    const connection = open(ECHO);
    connection.write('x');
    await once(connection, 'data');
    const ending = text(connection).catch(({ code }) => code);
    await lab.lab.signalAgent('node2', 'SIGKILL');
    t.equal(await ending, 'ECONNRESET');
    t.match(await running.stop('SIGINT'), { stderr: /was lost: node2 is unreachable/ });
  });
});
