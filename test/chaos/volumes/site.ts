/** A manager, two workers with engines, and what their operator can do. */
import {
  existsSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { builtProgram } from '../../../src/base/io/package-root.ts';
import { labRunDir } from '../../../src/base/io/run-directory.ts';
import { findProxies } from '../../../src/data-process/processes.ts';
import type { LabDriver } from '../../../src/lab/agent.ts';
import type { Lab } from '../../../src/lab/lab.ts';
import { formSwarm } from '../../../src/lab/swarm.ts';
import type { TestLab } from '../../e2e/support/lab.ts';
import { launch, run } from '../../e2e/support/process.ts';
import { progress } from '../../support/command-line.ts';
import type { TestEngine } from '../../support/engine.ts';
import { TEST_IMAGE } from '../../support/image.ts';
import { until } from '../../support/until.ts';
import { Checker } from './checker.ts';

export const MANAGER = 'node1';
export const WORKERS = ['node2', 'node3'] as const;
export const VOLUME = 'shop_data';
export const PATIENCE_MS = 120_000;

const VERSIONS = '/usr/lib/postgresql';
const [version] = existsSync(VERSIONS) ? readdirSync(VERSIONS) : [];
export const POSTGRES = version && `${VERSIONS}/${version}/bin`;

export interface StackFile {
  readonly name: string;
  /** The volume at `/data`. */
  readonly source: string;
  readonly hasLogs: boolean;
}

/** No image can be pulled, so the container gets the host's programs. */
function formatStack({ name, source, hasLogs }: StackFile): string {
  const script = `
    if [ ! -e /data/PG_VERSION ]; then
      chown nobody /data
      /bin/su nobody -c '${POSTGRES}/initdb -D /data -U app -A trust --data-checksums --no-sync --wal-segsize=1'
    fi
    chmod 1777 /tmp; [ ! -d /logs ] || date >>/logs/starts
    exec /bin/su nobody -c 'exec ${POSTGRES}/postgres -D /data -h "" -k /tmp'`;
  const programs = ['/usr', '/lib', '/lib64'].filter(existsSync).map((dir) => `${dir}:${dir}:ro`);
  const service = {
    image: TEST_IMAGE,
    command: ['sh', '-ec', script],
    stop_signal: 'SIGINT',
    volumes: [`${source}:/data`, ...(hasLogs ? ['logs:/logs'] : []), ...programs],
    deploy: {
      labels: ['shoal.drain=0'],
      placement: { constraints: ['node.role==worker'] },
      restart_policy: { delay: '200ms' },
      update_config: { order: 'start-first' },
    },
  };
  return JSON.stringify({ services: { [name]: service }, volumes: { [source]: {}, logs: {} } });
}

/** The engine's private /run/docker. */
const locateExecRoot = ({ dir }: TestEngine) => join(labRunDir(dir), 'docker');
const locatePidFile = (engine: TestEngine) =>
  join(locateExecRoot(engine), 'containerd/containerd.pid');

function killAll(pids: readonly number[]): void {
  // A process that is stopped first cannot restart another.
  for (const signal of ['SIGSTOP', 'SIGKILL'])
    for (const pid of pids)
      try {
        process.kill(pid, signal);
      } catch {
        // The process has ended.
      }
}

function readNetwork(pid: number): string | undefined {
  try {
    return readlinkSync(`/proc/${pid}/ns/net`);
  } catch {
    return undefined;
  }
}

export class Site {
  readonly checker: Checker;
  file: StackFile = { name: 'db', source: 'data', hasLogs: false };
  readonly #lab: Lab;
  readonly #engines: ReadonlyMap<string, TestEngine>;
  readonly #ending: AbortSignal;
  readonly #driver: LabDriver;

  constructor(
    { lab, ending }: TestLab,
    engines: ReadonlyMap<string, TestEngine>,
    driver: LabDriver,
  ) {
    this.#driver = driver;
    this.#lab = lab;
    this.#engines = engines;
    this.#ending = ending;
    this.checker = new Checker(engines, `${POSTGRES}/psql`);
  }

  get service(): string {
    return `shop_${this.file.name}`;
  }

  /** The node that has acknowledged the last row. */
  get home(): string {
    return this.checker.last?.node ?? WORKERS[0];
  }

  get away(): string {
    return this.home === WORKERS[0] ? WORKERS[1] : WORKERS[0];
  }

  get socket(): string {
    return this.#lab.node(MANAGER).socket;
  }

  locate(name: string): string {
    return join(this.#lab.dir, name);
  }

  engine(node: string): TestEngine {
    const engine = this.#engines.get(node);
    if (engine === undefined) throw new Error(`${node} has no engine`);
    return engine;
  }

  start(line: string) {
    this.#ending.throwIfAborted();
    const argv = [process.execPath, builtProgram('main.js'), ...line.split(' ')];
    const running = launch(argv, { env: this.#lab.envOf(MANAGER) });
    const timer = setTimeout(() => running.stop('SIGKILL'), PATIENCE_MS);
    void running.finished.then(({ code, stderr }) => {
      clearTimeout(timer);
      progress(`  shoal ${line}${code === 0 ? '' : `: exit ${code}: ${stderr.trim()}`}`);
    });
    return running;
  }

  async attempt(line: string): Promise<boolean> {
    return (await this.start(line).finished).code === 0;
  }

  /** Repeats the command while it is refused, as just after a kill. */
  async shoal(line: string): Promise<void> {
    await until(`shoal ${line}`, PATIENCE_MS, () => this.attempt(line));
  }

  async docker(node: string, line: string) {
    progress(`  ${node}: docker ${line}`);
    const argv = ['docker', '-H', `unix://${this.engine(node).socket}`, ...line.split(' ')];
    return run(argv, { timeoutMs: PATIENCE_MS });
  }

  async deploy(flags = '', file = this.file): Promise<void> {
    const path = this.locate('compose.yaml');
    writeFileSync(path, formatStack(file));
    await this.shoal(`stack deploy --detach --resolve-image never -c ${path} ${flags}shop`);
  }

  async scale(replicas: 0 | 1): Promise<void> {
    await this.shoal(`service scale --detach ${this.service}=${replicas}`);
    if (replicas === 1) return;
    const isStopped = async () => (await this.checker.listServers()).length === 0;
    await until('no server runs', PATIENCE_MS, isStopped);
  }

  async prune(node: string): Promise<void> {
    await this.docker(node, 'container prune --force');
    // Engines before release 23 know no --all, and need none.
    const { code } = await this.docker(node, 'volume prune --force --all');
    if (code !== 0) await this.docker(node, 'volume prune --force');
  }

  startAgent(node: string): Promise<void> {
    this.#ending.throwIfAborted();
    const extraFlags = ['--engine-socket', this.#engines.get(node)?.socket ?? 'none'];
    return this.#lab.startAgent(node, { driver: this.#driver, extraFlags });
  }

  async kill(what: 'container' | 'agent' | 'engine' | 'host', node: string): Promise<void> {
    progress(`  kill of the ${what} of ${node}`);
    const engine = this.#engines.get(node);
    const hasAgent = what === 'agent' || what === 'host';
    const pids: number[] = [];
    if (engine !== undefined && what !== 'agent') {
      if (what !== 'engine')
        for (const id of await this.#listContainers(node, what === 'host')) {
          const { stdout } = await this.docker(node, `inspect --format {{.State.Pid}} ${id}`);
          if (Number(stdout) > 1) pids.push(Number(stdout));
        }
      if (what === 'engine')
        pids.push(engine.pid!, Number(readFileSync(locatePidFile(engine), 'utf8')));
      if (what === 'host') pids.push(...this.#listEngineProcesses(engine));
    }
    if (hasAgent) await this.#lab.stopAgent(node, 'SIGKILL');
    killAll(what === 'host' ? [...pids, ...this.#listDataProcesses(node)] : pids);
    const isEngineKilled = engine !== undefined && (what === 'engine' || what === 'host');
    if (isEngineKilled) {
      // A dying process loses its namespaces before it exits, and `start` does nothing until then.
      const hasExited = () => engine.pid === undefined && !pids.some(readNetwork);
      await until('the engine has ended', PATIENCE_MS, hasExited);
      // The engine would take a containerd that is not reaped yet for a running one.
      rmSync(locatePidFile(engine));
      // A boot empties /run.
      if (what === 'host') rmSync(locateExecRoot(engine), { recursive: true, force: true });
    }
    await Promise.all([isEngineKilled && engine.start(), hasAgent && this.startAgent(node)]);
  }

  /** The engine and its containers go on running. */
  async reinstall(node: string): Promise<void> {
    progress(`  new installation on ${node}`);
    const { dataDir } = this.#lab.node(node);
    await this.#lab.stopAgent(node);
    killAll(this.#listDataProcesses(node));
    renameSync(dataDir, `${dataDir}.${Date.now()}`);
    await this.shoal(`node rm --force ${node}`);
    await this.startAgent(node);
    await formSwarm(this.#lab.nodes, undefined);
  }

  /** Besides the servers, an engine has the containers that hold their networks. */
  async #listContainers(node: string, isAll: boolean): Promise<string[]> {
    if (isAll) return (await this.docker(node, 'ps --quiet')).stdout.split('\n').filter(Boolean);
    return (await this.checker.listServers())
      .filter((one) => one.node === node)
      .map(({ id }) => id);
  }

  #listDataProcesses(node: string): number[] {
    return findProxies(this.#lab.node(node).dataDir).map(({ pid }) => pid);
  }

  /** An engine has a network namespace of its own, which it shares with containerd and the shims. */
  #listEngineProcesses(engine: TestEngine): number[] {
    const network = readNetwork(engine.pid!);
    if (network === undefined || network === readNetwork(process.pid))
      throw new Error('the engine does not run');
    const pids = readdirSync('/proc').map(Number);
    return pids.filter((pid) => pid > 1 && readNetwork(pid) === network);
  }
}
