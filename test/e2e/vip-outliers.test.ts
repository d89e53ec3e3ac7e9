import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { recordFigure } from '../support/figures.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { childrenOf } from '../support/proc.ts';
import { until } from '../support/until.ts';
import { shoalArgv, TestLab } from './support/lab.ts';
import { start } from './support/process.ts';

const REPLICAS = 3;
/** Requests per second. A timeout is detected after a second, and five of them take another quarter at this rate. */
const RATE = 60;
/** Client timeout: longer than the response timeout of outlier detection, shorter than an ejection. */
const CLIENT_TIMEOUT_MS = 1_500;

/** Responds with its slot and closes the connection. */
const SERVER = `
import os, socketserver
class Handler(socketserver.BaseRequestHandler):
    def handle(self):
        if self.request.recv(100): self.request.sendall(os.environ['SLOT'].encode())
socketserver.ThreadingTCPServer.request_queue_size = 256
socketserver.ThreadingTCPServer(('0.0.0.0', 80), Handler).serve_forever()
`;

/** Opens connections at a fixed rate. Prints start time and responding slot of each. */
const LOAD = `
import os, socket, sys, threading, time
def ask():
    start = time.monotonic()
    slot = '?'
    try:
        with socket.create_connection((sys.argv[1], 80), timeout=float(sys.argv[3]) / 1000) as s:
            s.sendall(b'x')
            slot = s.recv(100).decode() or '?'
    except OSError:
        pass
    print(f'{start * 1000:.0f} {slot}', flush=True)
next = time.monotonic()
while not os.path.exists(sys.argv[4]):
    threading.Thread(target=ask).start()
    next += 1 / float(sys.argv[2])
    time.sleep(max(0, next - time.monotonic()))
`;

interface LoadRequest {
  readonly startMs: number;
  readonly slot: string;
}

/** Python's `time.monotonic`. */
const nowMs = () => Number(process.hrtime.bigint() / 1_000_000n);

function requestsIn(output: string): LoadRequest[] {
  return [...output.matchAll(/^(\d+) (\S+)$/gm)].map(([, start, slot = '']) => ({
    startMs: Number(start),
    slot,
  }));
}

t.test(
  'a VIP ejects a task that hangs until it recovers',
  { skip: skipUnless('lab', 'docker', 'python3') },
  async (t) => {
    const lab = await TestLab.up(t, { nodes: 2 });
    await lab.createNetwork('mesh');
    const [serverPath, loadPath, stopPath] = ['server.py', 'load.py', 'stop'].map((name) =>
      join(lab.dir, name),
    ) as [string, string, string];
    writeFileSync(serverPath, SERVER);
    writeFileSync(loadPath, LOAD);
    const docker = (...args: readonly string[]) => lab.dockerMust('node1', ...args);
    await docker(
      ...['service', 'create', '--detach', '--name', 'web', '--replicas', String(REPLICAS)],
      ...['--network', 'mesh', '--env', 'SLOT={{.Task.Slot}}'],
      ...['--label', 'shoal.outlier.ejection=3s', '--user=root', 'host', 'python3', serverPath],
    );
    const command = ['run', '--network', 'mesh', '--', 'python3', loadPath, 'web'];
    const options = [String(RATE), String(CLIENT_TIMEOUT_MS), stopPath];
    const argv = lab.lab.commandIn('node1', [...shoalArgv, ...command, ...options]);
    await until('all tasks run', 30_000, async () =>
      (await docker('service', 'ls', '--format', '{{.Replicas}}')).includes(`${REPLICAS}/`),
    );
    const load = start(t, argv, { env: lab.lab.envOf('node1') });
    const requestsSince = (sinceMs: number) =>
      requestsIn(load.output()).filter(({ startMs }) => startMs >= sinceMs);
    const startedMs = nowMs();
    await until('all tasks respond', 20_000, () => {
      const last = requestsSince(startedMs).slice(-10 * REPLICAS);
      return (
        last.length === 10 * REPLICAS && new Set(last.map(({ slot }) => slot)).size === REPLICAS
      );
    });

    const ids = (await docker('service', 'ps', '--no-trunc', '-q', 'web')).split('\n');
    const format = '{{.Slot}} {{.Status.ContainerStatus.PID}}';
    const [slot, init] = (
      await docker('inspect', '--type', 'task', '--format', format, ids[0] ?? '')
    ).split(' ');
    const [pid] = childrenOf(Number(init));
    const ejections = async () => (await lab.status('node1')).counters.totals['vipEjections'] ?? 0;
    t.equal(await ejections(), 0, 'no ejections before the task hangs');
    const stoppedMs = nowMs();
    process.kill(Number(pid), 'SIGSTOP');
    t.teardown(() => {
      try {
        process.kill(Number(pid), 'SIGCONT');
      } catch {
        // Already exited with its lab.
      }
    });
    await until('the task is ejected', 10_000, async () => (await ejections()) > 0);
    const ejectedMs = nowMs();
    t.match(
      await until('the status lists the ejection', 5_000, async () => {
        const { vipOutliers } = await lab.status('node1');
        return vipOutliers.length > 0 && vipOutliers;
      }),
      [{ service: 'web', network: 'mesh', ejections: 1, passedOver: [ids[0]] }],
    );
    // Requests to the hanging task are printed only when they time out.
    const enough = (2 * RATE * CLIENT_TIMEOUT_MS) / 1000;
    await until('requests continue', 30_000, () => requestsSince(ejectedMs).length >= enough);
    const lost = requestsSince(stoppedMs).filter(({ slot }) => slot === '?');
    t.ok(lost.length >= 5, `${lost.length} requests reached the hanging task`);
    const late = lost.filter(({ startMs }) => startMs > ejectedMs);
    t.ok(late.length <= (await ejections()), `${late.length} after its ejection: only probes`);
    const lastMs = Math.max(...lost.map(({ startMs }) => startMs).filter((ms) => ms <= ejectedMs));
    recordFigure(t, 'last request to a hung task, ms', lastMs - stoppedMs);

    const resumedMs = nowMs();
    process.kill(Number(pid), 'SIGCONT');
    await until('the task gets requests again', 20_000, () => {
      return requestsSince(resumedMs).filter((request) => request.slot === slot).length >= 10;
    });
    writeFileSync(stopPath, '');
    await load.finished;
    const outliers = await until('the status lists no ejected task', 20_000, async () => {
      const { vipOutliers } = await lab.status('node1');
      return vipOutliers[0]?.passedOver.length === 0 && vipOutliers;
    });
    t.equal(outliers.length, 1, 'the service is still listed');
  },
);
