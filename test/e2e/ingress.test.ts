import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';
import { run, start, type Teardown } from './support/process.ts';

const skip = skipUnless('lab', 'ping', 'docker', 'curl', 'python3', 'getent');

/** Responds over HTTP and UDP with its slot and version. Finishes pending requests on SIGTERM. */
const SERVER = `
import http.server, os, signal, socket, threading
name = (os.environ['SLOT'] + ' ' + os.environ.get('VERSION', '1')).encode()
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header('Content-Length', str(len(name)))
        self.end_headers()
        self.wfile.write(name)
    def log_message(self, *_):
        pass
def echo():
    udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    udp.bind(('0.0.0.0', 81))
    while True:
        _, client = udp.recvfrom(2048)
        udp.sendto(name, client)
threading.Thread(target=echo, daemon=True).start()
http.server.ThreadingHTTPServer.request_queue_size = 128
http.server.ThreadingHTTPServer.daemon_threads = False
server = http.server.ThreadingHTTPServer(('0.0.0.0', 80), Handler)
signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=server.shutdown).start())
server.serve_forever()
server.server_close()
`;

/** Opens connections, four at a time, until SIGTERM; at least forty. */
const LOAD = `
import http.client, json, signal, sys, threading, time
stop = False
def end(*_):
    global stop
    stop = True
signal.signal(signal.SIGTERM, end)
host, port = sys.argv[1], int(sys.argv[2])
took, failures = [], []
def ask():
    while not stop or len(took) < 40:
        start = time.monotonic()
        try:
            c = http.client.HTTPConnection(host, port, timeout=10)
            c.request('GET', '/')
            r = c.getresponse()
            r.read()
            if r.status != 200: failures.append(str(r.status))
            c.close()
        except Exception as e:
            failures.append(type(e).__name__ + ' ' + str(e))
        took.append(time.monotonic() - start)
        time.sleep(0.01)
threads = [threading.Thread(target=ask) for _ in range(4)]
for thread in threads: thread.start()
print('started', file=sys.stderr, flush=True)
while any(thread.is_alive() for thread in threads): time.sleep(0.05)
print(json.dumps({'count': len(took), 'failures': failures, 'slowestMs': round(max(took) * 1000)}), flush=True)
`;

/** Sends a datagram, up to ten times, and prints the reply. */
const UDP = `
import socket, sys
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.settimeout(1)
s.connect((sys.argv[1], int(sys.argv[2])))
for _ in range(10):
    try:
        s.send(b'x')
        print(s.recv(100).decode())
        break
    except (TimeoutError, ConnectionRefusedError):
        pass
`;

/** Calls its clients back: from a second UDP port as TFTP does, and over a new connection as active FTP does. */
const CALLER = `
from socket import *
import threading
def tftp():
    udp = socket(AF_INET, SOCK_DGRAM)
    udp.bind(('', 69))
    while True:
        _, client = udp.recvfrom(100)
        threading.Thread(target=transfer, args=[client]).start()
def transfer(client):
    second = socket(AF_INET, SOCK_DGRAM)
    second.connect(client)
    second.send(b'block')
    second.send(second.recv(100) + b' received')
threading.Thread(target=tftp).start()
server = create_server(('', 21))
while True:
    control, (client, _) = server.accept()
    port = int(control.recv(100) or 0)
    if port == 0: continue
    with create_connection((client, port), source_address=(control.getsockname()[0], 0)) as data:
        data.send(b'listing')
    control.send(b'done')
`;

const CALLED = `
from socket import *
import sys
setdefaulttimeout(5)
server = create_server(('', 0))
control = create_connection((sys.argv[1], 2121))
control.send(b'%d' % server.getsockname()[1])
print(control.recv(100).decode(), server.accept()[0].recv(100).decode())
udp = socket(AF_INET, SOCK_DGRAM)
for _ in range(2):
    udp.sendto(b'read', (sys.argv[1], 6969))
    block, second = udp.recvfrom(100)
    udp.sendto(b'ack', second)
    print(block.decode(), udp.recv(100).decode())
`;

/** Starts so many transfers that some would get the same random port, and prints how many complete. */
const CROWD = `
from socket import *
import sys
setdefaulttimeout(10)
clients = []
for _ in range(600):
    udp = socket(AF_INET, SOCK_DGRAM)
    udp.sendto(b'read', (sys.argv[1], 6969))
    clients.append((udp, udp.recvfrom(100)[1]))
for number, (udp, second) in enumerate(clients):
    udp.sendto(b'%d' % number, second)
    assert udp.recv(100) == b'%d received' % number
print(len(clients))
`;

interface Load {
  readonly count: number;
  readonly failures: readonly string[];
  readonly slowestMs: number;
}

class Services {
  readonly lab: TestLab;
  readonly #script: (name: string) => string;

  private constructor(lab: TestLab) {
    this.lab = lab;
    this.#script = (name) => join(lab.dir, name);
    writeFileSync(this.#script('server.py'), SERVER);
    writeFileSync(this.#script('load.py'), LOAD);
    writeFileSync(this.#script('udp.py'), UDP);
  }

  static async up(t: Teardown): Promise<Services> {
    const lab = await TestLab.up(t, { nodes: 3 });
    await lab.createNetwork('mesh');
    return new Services(lab);
  }

  docker(...args: readonly string[]): Promise<string> {
    return this.lab.dockerMust('node1', ...args);
  }

  create(name: string, ...options: readonly string[]): Promise<string> {
    const env = ['--env', 'SLOT={{.Task.Slot}}'];
    const task = ['--user=root', 'host', 'python3', this.#script('server.py')];
    const create = ['service', 'create', '--detach', '--name', name];
    return this.docker(...create, ...env, ...options, ...task);
  }

  async untilConverged(name: string, replicas: string): Promise<void> {
    await until(`${name} has ${replicas}`, 60_000, async () => {
      const listed = await this.docker('service', 'ls', '--format', '{{.Name}} {{.Replicas}}');
      return listed.split('\n').includes(`${name} ${replicas}`);
    });
  }

  /** Waits until exactly `count` tasks run. */
  async untilRunning(name: string, count: number): Promise<void> {
    await until(`${name} has ${count} running tasks`, 60_000, async () => {
      const states = await this.docker('service', 'ps', '--format', '{{.CurrentState}}', name);
      return states.split('\n').filter((state) => state.startsWith('Running')).length === count;
    });
  }

  async in(node: string, ...command: readonly string[]): Promise<string> {
    const { stdout } = await run(this.lab.lab.commandIn(node, command), {
      env: this.lab.lab.envOf(node),
    });
    return stdout.trim();
  }

  curl(node: string, url: string): Promise<string> {
    return this.in(node, 'curl', '-gsS', '--max-time', '10', url);
  }

  udp(node: string, host: string, port: number): Promise<string> {
    return this.in(node, 'python3', this.#script('udp.py'), host, String(port));
  }

  /** Sends requests to a port while `work` runs. */
  async withLoad(
    t: Teardown,
    node: string,
    port: number,
    work: () => Promise<void>,
  ): Promise<Load> {
    const argv = ['python3', this.#script('load.py'), '127.0.0.1', String(port)];
    const load = start(t, this.lab.lab.commandIn(node, argv), { env: this.lab.lab.envOf(node) });
    await until('the load has started', 30_000, () => load.output().includes('started'));
    await work();
    const { stdout, stderr } = await load.stop();
    if (stdout === '') throw new Error(`the load failed: ${stderr}`);
    return JSON.parse(stdout);
  }
}

const slots = (responses: readonly string[]) =>
  responses.map((response) => response.split(' ')[0]).sort();

t.test('published ports, VIPs and names of services', { skip }, async (t) => {
  const services = await Services.up(t);
  const nodes = services.lab.lab.nodes;
  const ports = ['--publish', '8080:80', '--publish', '8081:81/udp'];
  await services.create('web', '--replicas', '3', '--network', 'mesh', ...ports);
  await services.untilConverged('web', '3/3');

  await t.test('three requests to any address of any node reach three tasks', async (t) => {
    for (const { name, address } of nodes) {
      await until(`${name} reaches three tasks`, 10_000, async () => {
        const seen = [];
        for (let i = 0; i < 3; i++) seen.push(await services.curl(name, 'http://127.0.0.1:8080/'));
        return slots(seen).join() === '1,2,3';
      });
      for (const host of ['127.0.0.1', '[::1]', address, 'localhost']) {
        const seen = [];
        for (let i = 0; i < 3; i++) seen.push(await services.curl(name, `http://${host}:8080/`));
        t.strictSame(slots(seen), ['1', '2', '3'], `${name} at ${host}`);
      }
    }
  });

  await t.test('three datagrams to any node reach three tasks', async (t) => {
    for (const { name } of nodes) {
      const seen = [];
      for (let i = 0; i < 3; i++) seen.push(await services.udp(name, '127.0.0.1', 8081));
      t.strictSame(slots(seen), ['1', '2', '3'], name);
    }
  });

  await t.test('names and VIPs respond inside the network', async (t) => {
    const inside = (...command: readonly string[]) =>
      services.lab.shoal('node2', 'run', '--network', 'mesh', '--', ...command);
    const loop = 'for i in 1 2 3; do curl -sS --max-time 10 http://web/; echo; done';
    const { stdout, stderr } = await inside('sh', '-c', loop);
    t.strictSame(slots(stdout.trim().split('\n')), ['1', '2', '3'], stderr);
    const vip = await inside('getent', 'ahostsv4', 'web');
    t.equal(new Set(vip.stdout.match(/^\S+/gm)).size, 1, 'the name resolves to the VIP');
    const tasks = await inside('getent', 'ahostsv4', 'tasks.web');
    t.equal(new Set(tasks.stdout.match(/^\S+/gm)).size, 3, 'tasks.web resolves to three addresses');
    const second = await inside('curl', '-sS', '--max-time', '10', 'http://web.2/');
    t.match(second.stdout, /^2 /, second.stderr);
    const ping = await inside('ping', '-c', '1', '-W', '5', 'web');
    t.equal(ping.code, 0, ping.stdout);
  });

  await t.test(
    'a task calls its clients back',
    { skip: process.env['SHOAL_E2E_DRIVER'] === 'portable' || skipUnless('lab', 'ping', 'nft') },
    async (t) => {
      await services.docker(
        ...[
          'service',
          'create',
          '--detach',
          '--name',
          'caller',
          '-p',
          '2121:21',
          '-p',
          '6969:69/udp',
        ],
        ...['--constraint', 'node.hostname==node2', '--user=root', 'host', 'python3', '-c', CALLER],
      );
      const { lab } = services.lab;
      for (const [client, entry] of [
        ['node3', 'node1'],
        ['node1', 'node1'],
        ['node2', 'node2'],
      ] as const) {
        const argv = lab.commandIn(client, ['python3', '-c', CALLED, lab.node(entry).address]);
        const { stdout, stderr } = await until(`${entry} reaches the task`, 30_000, async () => {
          const result = await run(argv);
          return !/Connection(Refused|Reset)|BrokenPipe/.test(result.stderr) && result;
        });
        t.equal(
          stdout + stderr,
          `done listing\n${'block ack received\n'.repeat(2)}`,
          `${client} through ${entry}`,
        );
      }
      const crowd = ['python3', '-c', CROWD, lab.node('node1').address];
      const { stdout, stderr } = await run(lab.commandIn('node1', crowd));
      t.equal(stdout + stderr, '600\n', 'each client on the node gets its own answers');
    },
  );

  await t.test('shoal run has egress, except on internal networks', async (t) => {
    const { lab } = services;
    await lab.createNetwork('closed', { Internal: true });
    const ping = ['ping', '-c', '1', '-W', '5', lab.lab.node('node1').address];
    t.match(await lab.shoal('node2', 'run', '--network', 'mesh', '--', ...ping), { code: 0 });
    t.match(await lab.shoal('node2', 'run', '--network', 'closed', '--', ...ping), {
      stderr: /unreachable/,
    });
  });

  await t.test(
    'a published port opens nothing else',
    { skip: skipUnless('lab', 'ping', 'nft') },
    async (t) => {
      const { lab } = services;
      await lab.createNetwork('inner', { Internal: true });
      // The constraint that no node meets later keeps the first task, while the update adds a port.
      const order = ['--update-order', 'start-first'];
      await services.create('inner', '--network', 'inner', '--publish', '8082:80', ...order);
      await services.untilConverged('inner', '1/1');
      const id = (await services.docker('service', 'ps', '-q', 'inner')).trim();
      const [task] = JSON.parse(await services.docker('inspect', id));
      const enter = ['nsenter', `--net=/proc/${task.Status.ContainerStatus.PID}/ns/net`];
      await until(
        'the port is served',
        10_000,
        async () => (await services.curl('node2', 'http://127.0.0.1:8082/')) === '1 1',
      );
      t.equal((await run([...enter, 'ip', 'route', 'show', 'default'])).stdout, '', 'no way out');
      const host = /\d+(\.\d+){3}/.exec(
        await services.docker(
          'network',
          'inspect',
          '--format',
          '{{(index .Containers "ingress-sbox").IPv4Address}}',
          'ingress',
        ),
      )?.[0];
      const timedOut = { code: 28 };
      t.match(
        await run([...enter, 'curl', '-s', '--max-time', '0.5', `http://${host}:8080/`]),
        timedOut,
      );

      const update = ['--publish-add', '8083:81/udp', '--constraint-add', 'node.hostname==none'];
      await services.docker('service', 'update', '--detach', ...update, 'inner');
      const answer = () => services.udp('node2', lab.lab.node('node1').address, 8083);
      t.equal(
        await until('the new port is served', 30_000, async () => (await answer()) || false),
        '1 1',
      );
      await services.docker('service', 'rm', 'inner');
    },
  );

  await t.test('no request fails while the service is scaled', async (t) => {
    const { count, failures, slowestMs } = await services.withLoad(t, 'node2', 8080, async () => {
      await services.docker('service', 'scale', '--detach', 'web=1');
      await services.untilRunning('web', 1);
      await services.docker('service', 'scale', '--detach', 'web=4');
      await services.untilConverged('web', '4/4');
    });
    t.strictSame(
      failures,
      [],
      `none of ${count} requests fails; the slowest takes ${slowestMs} ms`,
    );
  });

  await t.test('no request fails during a rolling update', async (t) => {
    const { count, failures, slowestMs } = await services.withLoad(t, 'node3', 8080, async () => {
      const order = ['--update-order', 'start-first', '--update-parallelism', '2'];
      const version = ['--env-add', 'VERSION=2'];
      await services.docker('service', 'update', '--detach', ...order, ...version, 'web');
      await until('all tasks have the new version', 60_000, async () => {
        const seen = [];
        for (let i = 0; i < 4; i++)
          seen.push(await services.curl('node1', 'http://127.0.0.1:8080/'));
        return seen.every((response) => response.endsWith(' 2'));
      });
      await services.untilConverged('web', '4/4');
    });
    t.strictSame(
      failures,
      [],
      `none of ${count} requests fails; the slowest takes ${slowestMs} ms`,
    );
  });

  await t.test('removing a service closes its port on all nodes', async (t) => {
    await services.docker('service', 'rm', 'web');
    for (const { name } of nodes)
      await until(
        `${name} refuses connections`,
        10_000,
        async () => (await services.curl(name, 'http://127.0.0.1:8080/')) === '',
      );
    t.pass('closed');
  });
});
