import { type ChildProcess, spawn } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { Lab } from '../../../src/lab/lab.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { TEST_IMAGE as IMAGE, importTestImage } from '../../support/image.ts';
import { keepLabLogs } from '../../support/logs.ts';
import { execute, type Finished } from '../../support/run.ts';
import {
  expectWithin,
  must,
  mustMatch,
  mustRefuse,
  mustSucceed,
  oneLine,
  type Statement,
} from './expect.ts';

const NODES = ['node1', 'node2', 'node3'];
const SHOAL = [process.execPath, join(packageRoot(), 'dist/main.js')];

/** Three nodes with a Docker engine each; node1 is the manager and serves the classic API on port 3376. */
export class ClassicTarget {
  readonly name = 'shoal';
  readonly #dir = makeTempDir('shoal-classic-');
  readonly lab = new Lab({ dir: join(this.#dir, 'lab'), prefix: `sk${process.pid % 10_000}` });
  readonly #running: ChildProcess[] = [];

  async start(): Promise<void> {
    await this.lab.raise({ nodes: NODES.length, engine: 'docker', machineEngine: 'none' });
    for (const name of NODES) await this.#startAgent(name);
    await this.lab.up({ nodes: NODES.length });
    importTestImage(NODES.map((name) => this.lab.engine(name).socket));
    await this.shoal(1, 'certificate', '--role', 'admin', '--out', join(this.#dir, 'certs'));
  }

  #startAgent(name: string): Promise<void> {
    const extraFlags = [
      ...['--metrics-address', 'none'],
      ...['--label', `storage=${name === 'node2' ? 'ssd' : 'disk'}`],
      ...(name === 'node1'
        ? ['--tls-address', '0.0.0.0:2376', '--classic-address', '0.0.0.0:3376']
        : []),
    ];
    return this.lab.startAgent(name, { extraFlags });
  }

  async restartAgent(name: string): Promise<void> {
    await this.lab.stopAgent(name);
    await this.#startAgent(name);
  }

  /** Runs `shoal` at a node. */
  shoal(node: number, ...args: string[]): Promise<Finished> {
    const name = `node${node}`;
    return execute(this.lab.commandIn(name, [...SHOAL, ...args]), { env: this.lab.envOf(name) });
  }

  #env(port: number): Record<string, string> {
    return {
      ...this.#plainEnv(`tcp://${this.lab.node('node1').address}:${port}`),
      DOCKER_TLS_VERIFY: '1',
      DOCKER_CERT_PATH: join(this.#dir, 'certs'),
    };
  }

  #plainEnv(host: string): Record<string, string> {
    return {
      DOCKER_HOST: host,
      DOCKER_CONFIG: join(this.#dir, 'config'),
      DOCKER_CLI_HINTS: 'false',
    };
  }

  /** Runs the docker CLI at node3 with a client certificate, for a port of node1. */
  docker(args: readonly string[], port = 3376): Promise<Finished> {
    return execute(this.lab.commandIn('node3', ['docker', ...args]), { env: this.#env(port) });
  }

  /** Runs the docker CLI at node1 without a certificate. */
  plain(args: readonly string[], host: string): Promise<Finished> {
    return execute(this.lab.commandIn('node1', ['docker', ...args]), { env: this.#plainEnv(host) });
  }

  #spawn(node: string, argv: readonly string[], env: Readonly<Record<string, string>>) {
    const [program = '', ...args] = this.lab.commandIn(node, argv);
    const child = spawn(program, args, {
      env: { ...process.env, ...env },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    this.#running.push(child);
    return child;
  }

  /** Starts another classic endpoint at node1. It ends with the returned process. */
  startManage(...args: string[]): ChildProcess {
    const argv = [...SHOAL, 'swarm', 'manage', '--no-tls', ...args];
    const child = this.#spawn('node1', argv, this.lab.envOf('node1'));
    child.stdout.resume();
    return child;
  }

  /** Starts a docker command that does not end. @returns A function that returns its output so far. */
  follow(...args: string[]): () => string {
    let text = '';
    this.#spawn('node3', ['docker', ...args], this.#env(3376)).stdout.on('data', (chunk) => {
      text += chunk;
    });
    return () => text;
  }

  async end(): Promise<void> {
    for (const child of this.#running) child.kill('SIGKILL');
    keepLabLogs(this.lab.dir);
    await this.lab.down();
    rmSync(this.#dir, { recursive: true, force: true });
  }
}

interface State {
  /** URL of a group of nodes. */
  discovery?: string;
}

async function ok(t: ClassicTarget, ...args: string[]): Promise<string> {
  return mustSucceed(args, await t.docker(args)).trimEnd();
}

async function refused(t: ClassicTarget, pattern: RegExp, ...args: string[]): Promise<void> {
  mustRefuse(args, await t.docker(args), pattern);
}

const start = (t: ClassicTarget, name: string, ...args: string[]) =>
  ok(t, 'run', '-d', '--name', name, ...args, IMAGE);

async function mustBeOn(t: ClassicTarget, ref: string, node: string): Promise<void> {
  const found = await ok(t, 'inspect', '-f', '{{.Node.Name}}', ref);
  must(found === node, `${ref} is on ${found}, not on ${node}`);
}

async function names(t: ClassicTarget, ...args: string[]): Promise<string[]> {
  const out = await ok(t, 'ps', '--format', '{{.Names}}', ...args);
  return out.split('\n').filter((name) => name !== '');
}

async function removeAll(t: ClassicTarget): Promise<void> {
  const ids = (await ok(t, 'ps', '-aq')).split('\n').filter((id) => id !== '');
  if (ids.length > 0) await ok(t, 'rm', '-f', ...ids);
}

const sum = (matches: Iterable<RegExpExecArray>) =>
  [...matches].reduce((total, [, count]) => total + Number(count), 0);

export const CLASSIC_STATEMENTS: readonly Statement<ClassicTarget, State>[] = [
  {
    id: 'S1-01',
    says: 'swarm create prints a new token each time',
    run: async (t, state) => {
      const { stdout: first } = await t.shoal(3, 'swarm', 'create');
      const { stdout: second } = await t.shoal(3, 'swarm', 'create');
      for (const token of [first, second]) mustMatch(token, /^[0-9a-f]{32}\n$/);
      must(first !== second, 'the tokens are equal (S1-02)');
      state.discovery = `token://${first.trim()}`;
    },
  },
  {
    id: 'S1-06',
    says: 'docker info: totals, strategy, filters and nodes, in this order',
    run: async (t) => {
      const info = await ok(t, 'info');
      mustMatch(
        info,
        / Containers: 0\n[\s\S]* Images: 3\n[\s\S]* Role: primary\n Strategy: spread\n Filters: affinity, health, constraint, port, dependency\n Nodes: 3\n {2}node1: \S+:2376\n {3}└ Containers: 0\n {3}└ Reserved CPUs: 0 \/ \d+\n {3}└ Reserved Memory: 0 B \/ [\d.]+ GiB\n {3}└ Labels: executiondriver=\S+, kernelversion=.*, operatingsystem=.*storagedriver=\S+\n {2}node2: [\s\S]* {2}node3: [\s\S]* CPUs: \d+\n Total Memory: \S+GiB\n Name: node1\n/,
      );
      const insecure = await t.plain(['info'], 'tcp://127.0.0.1:3376');
      must(!insecure.stdout.includes('Nodes: 3'), 'the nodes are visible without a certificate');
    },
  },
  {
    id: 'S1-18',
    says: 'three containers start on three nodes; a port without host port gets one',
    run: async (t) => {
      for (const name of ['apps1', 'apps2', 'apps3']) await start(t, name, '-p', '8080');
      const found = await names(t);
      const nodes = new Set(found.map((name) => name.split('/')[0]));
      must(nodes.size === 3, found.join());
      mustMatch(await ok(t, 'port', 'apps1', '8080'), /^10\.\d+\.\d+\.\d+:\d{4,5}\n?/);
    },
  },
  {
    id: 'S1-07',
    says: 'totals are the sums of all nodes',
    run: async (t) => {
      const info = await ok(t, 'info');
      const containers = sum(info.matchAll(/└ Containers: (\d+)/g));
      mustMatch(info, new RegExp(`^ Containers: ${containers}$`, 'm'));
      const cpus = sum(info.matchAll(/└ Reserved CPUs: \S+ \/ (\d+)/g));
      mustMatch(info, new RegExp(`^ CPUs: ${cpus}$`, 'm'));
    },
  },
  {
    id: 'S1-08',
    says: 'docker ps -a lists the containers of all nodes as node/name',
    run: async (t) => {
      await ok(t, 'stop', '-t', '0', 'apps2');
      const all = await names(t, '-a');
      must(
        all.length === 3 && all.every((name) => /^node[123]\/apps[123]$/.test(name)),
        all.join(),
      );
      must((await names(t)).length === 2, 'ps without -a lists the stopped container');
    },
  },
  {
    id: 'S1-05',
    says: 'port 2376 is the API of one engine, port 3376 that of the cluster',
    run: async (t) => {
      const args = ['ps', '-a', '--format', '{{.Names}}'];
      const one = await t.docker(args, 2376);
      const own = (await names(t, '-a')).filter((name) => name.startsWith('node1/'));
      must(one.stdout.trim() === own[0]?.slice('node1/'.length), oneLine(one.stdout));
    },
  },
  {
    id: 'S1-13',
    says: 'spread also counts stopped containers; binpack selects the fullest node',
    run: async (t) => {
      await removeAll(t);
      for (const node of NODES)
        for (let i = 0; i < (node === 'node3' ? 1 : 2); i += 1)
          await ok(t, 'create', '-e', `constraint:node==${node}`, IMAGE);
      await start(t, 'emptiest');
      await mustBeOn(t, 'emptiest', 'node3');
      await start(t, 'more', '-e', 'constraint:node==node2');
      const host = 'tcp://127.0.0.1:3377';
      t.startManage('--strategy', 'binpack', '-H', host);
      await expectWithin('the second endpoint responds', 60, async () =>
        /Strategy: binpack/.test((await t.plain(['info'], host)).stdout),
      );
      await t.plain(['run', '-d', '--name', 'packed', IMAGE], host);
      await mustBeOn(t, 'packed', 'node2');
    },
  },
  {
    id: 'S1-14',
    says: 'a container that fits on no node is refused',
    run: async (t) => {
      await refused(
        t,
        /no resources available to schedule container/,
        'run',
        '-d',
        '-m',
        '1000g',
        IMAGE,
      );
      await start(t, 'reserved', '-m', '512m', '--cpus', '1', '-e', 'constraint:node==node3');
      mustMatch(
        await ok(t, 'info'),
        /node3: [\s\S]*└ Reserved CPUs: 1 \/ \d+\n.*Memory: 512 MiB \//,
      );
    },
  },
  {
    id: 'S1-15',
    says: 'constraint, affinity, port and dependency filters',
    run: async (t) => {
      await removeAll(t);
      await start(t, 'ssd', '-e', 'constraint:storage==ssd');
      await mustBeOn(t, 'ssd', 'node2');
      await start(t, 'near', '-e', 'affinity:container==ssd');
      await mustBeOn(t, 'near', 'node2');
      await start(t, 'image', '-e', 'affinity:image==shoal-test/busybox');
      for (const name of ['web1', 'web2', 'web3']) await start(t, name, '-p', '80:80');
      await ok(t, 'stop', '-t', '0', 'web2');
      await refused(
        t,
        /unable to find a node with port 80 available/,
        'run',
        '-d',
        '-p',
        '80:80',
        IMAGE,
      );
      await start(t, 'one', '-e', 'constraint:node==node1');
      for (const [name, ...flags] of [
        ['volumes', '--volumes-from', 'one'],
        ['linked', '--link', 'one:x'],
        ['joined', '--net', 'container:node1/one'],
      ] as const) {
        await start(t, name, ...flags);
        await mustBeOn(t, name, 'node1');
      }
      const both = ['--volumes-from', 'ssd', '--link', 'one:x'];
      await refused(
        t,
        /Unable to find a node fulfilling all dependencies: --volumes-from=ssd --link=one:x/,
        ...['run', '-d', ...both, IMAGE],
      );
    },
  },
  {
    id: 'S1-16',
    says: 'soft constraints, globs, regular expressions, and invalid expressions',
    run: async (t) => {
      await start(t, 'soft', '-e', 'constraint:storage==~tape');
      await start(t, 'glob', '-e', 'constraint:node==no*e2');
      await mustBeOn(t, 'glob', 'node2');
      await start(t, 'regex', '-e', 'constraint:node!=/node[12]/');
      await mustBeOn(t, 'regex', 'node3');
      for (const [text, pattern] of [
        ['constraint:storage==tape', /unable to find a node that satisfies storage==tape/],
        ['affinity:container==nobody', /unable to find a node that satisfies container==nobody/],
        ['constraint:storage=ssd', /One of operator ==, != is expected/],
        ['constraint:s==ssd', /Key 's' is invalid/],
        ['constraint:storage==a{b', /Value 'a\{b' is invalid/],
      ] as const)
        await refused(t, pattern, 'run', '-d', '-e', text, IMAGE);
    },
  },
  {
    id: 'S1-17',
    says: 'constraint:node== selects the node and is removed from the environment',
    run: async (t) => {
      await start(t, 'lb', '-e', 'constraint:node==node1', '-e', 'A=b');
      await mustBeOn(t, 'lb', 'node1');
      must(
        (await ok(t, 'inspect', '-f', '{{.Config.Env}}', 'lb')) === '[A=b]',
        'the environment differs',
      );
    },
  },
  {
    id: 'use',
    says: 'exec, run, logs, stop, start and rm find a container by name on any node',
    run: async (t) => {
      const exec = await t.docker(['exec', 'ssd', 'sh', '-c', 'echo in; echo err >&2; exit 4']);
      must([exec.code, exec.stdout, exec.stderr].join() === '4,in\n,err\n', JSON.stringify(exec));
      const on2 = ['-e', 'constraint:node==node2', IMAGE];
      must(
        (await ok(t, 'run', '--rm', ...on2, 'echo', 'hi')) === 'hi',
        'the attached output differs',
      );
      await ok(t, 'run', '--name', 'said', ...on2, 'echo', 'logged');
      must((await ok(t, 'logs', 'said')) === 'logged', 'the log differs');
      await ok(t, 'stop', '-t', '0', 'node2/ssd');
      await ok(t, 'start', 'ssd');
      await ok(t, 'rm', '-f', 'ssd', 'node2/said');
      await refused(t, /No such container: ssd/, 'logs', 'ssd');
      await refused(
        t,
        /Conflict: The name lb is already assigned/,
        'create',
        '--name',
        'lb',
        IMAGE,
      );
    },
  },
  {
    id: 'lists',
    says: 'images, volumes and networks of all nodes are listed',
    run: async (t) => {
      mustMatch(await ok(t, 'images', '--format', '{{.Repository}}'), /^shoal-test\/busybox$/m);
      await ok(t, 'volume', 'create', 'data');
      const volumes = await ok(t, 'volume', 'ls', '-q');
      must(volumes === NODES.map((node) => `${node}/data`).join('\n'), volumes);
      await ok(t, 'volume', 'rm', 'data');
      await ok(t, 'network', 'create', '-d', 'overlay', 'mesh');
      const networks = (await ok(t, 'network', 'ls', '--format', '{{.Name}} {{.Scope}}')).split(
        '\n',
      );
      for (const line of ['mesh swarm', 'node1/bridge local', 'node3/bridge local'])
        must(networks.includes(line), networks.join());
    },
  },
  {
    id: 'overlay',
    says: 'containers of different nodes reach each other by name on an overlay',
    run: async (t) => {
      for (const node of ['node2', 'node3'])
        await start(t, `on-${node}`, '--net', 'mesh', '-e', `constraint:node==${node}`);
      await expectWithin('one container reaches the other', 60, async () => {
        const ping = ['exec', 'on-node2', 'ping', '-c', '1', '-W', '2', 'on-node3'];
        return (await t.docker(ping)).code === 0;
      });
    },
  },
  {
    id: 'S4-11',
    says: 'containers cannot attach to an overlay that is not attachable',
    run: async (t) => {
      const create = ['network', 'create', '-d', 'overlay', 'closed'];
      const made = await t.docker(create, 2376);
      must(made.code === 0, oneLine(made.stderr));
      await refused(
        t,
        /network closed not manually attachable/,
        ...['run', '--rm', '--net', 'closed', IMAGE, 'true'],
      );
    },
  },
  {
    id: 'S4-08',
    says: 'docker ps shows tasks as service.slot.id, without ingress ports',
    run: async (t) => {
      const flags = ['--detach', '--no-resolve-image', '--name', 'simple', '-p', '8000:5000'];
      await ok(t, 'service', 'create', ...flags, IMAGE);
      await expectWithin('the task is listed', 60, async () => {
        const format = '{{.Names}}|{{.Ports}}';
        const list = await ok(t, 'ps', '--format', format, '--filter', 'name=simple');
        return /^node[123]\/simple\.1\.[a-z0-9]{25}\|$/.test(list);
      });
      await ok(t, 'service', 'rm', 'simple');
    },
  },
  {
    id: 'S1-20',
    says: 'one stream has the events of all nodes',
    run: async (t) => {
      const format = '{{index .Actor.Attributes "node.name"}}';
      const output = t.follow('events', '--filter', 'event=die', '--format', format);
      await expectWithin('events of all nodes', 60, async () => {
        for (const node of NODES)
          await ok(t, 'run', '--rm', '-e', `constraint:node==${node}`, IMAGE, 'true');
        return NODES.every((node) => output().includes(node));
      });
    },
  },
  {
    id: 'S1-22',
    says: 'each node pulls an image itself',
    run: async (t) => {
      const { stdout } = await t.docker(['pull', 'shoal.invalid/none:1']);
      for (const node of NODES)
        mustMatch(stdout, new RegExp(`^${node}: Pulling shoal.invalid/none:1`, 'm'));
    },
  },
  {
    id: 'S1-03',
    says: 'token:// is a group of nodes; a node that joins it is added (S1-09)',
    run: async (t, { discovery = '' }) => {
      const join = (node: number, addr: string) =>
        t.shoal(node, 'swarm', 'join', '--addr', addr, discovery);
      mustMatch((await join(2, '10.9.9.2:2375')).stdout, /as 10\.9\.9\.2:2375/);
      const host = 'tcp://127.0.0.1:3378';
      const manage = t.startManage('-H', host, discovery);
      const shows = (pattern: RegExp) => async () =>
        pattern.test((await t.plain(['info'], host)).stdout);
      await expectWithin('one node', 60, shows(/ Nodes: 1\n {2}node2: 10\.9\.9\.2:2375\n/));
      await join(3, '10.9.9.3:2375');
      await expectWithin('two nodes', 60, shows(/ Nodes: 2\n/));
      // The group's endpoint would not see a replacement on node1, and reschedule node2's container once more.
      manage.kill();
      const { stdout } = await t.shoal(1, 'swarm', 'list', discovery);
      must(stdout === '10.9.9.2:2375\n10.9.9.3:2375\n', oneLine(stdout));
    },
  },
  {
    id: 'S1-10',
    says: 'a lost node is shown as unhealthy and receives no containers',
    run: async (t) => {
      const flags = ['-e', 'reschedule:on-node-failure', '-e', 'constraint:node==~node2'];
      await start(t, 'moves', ...flags);
      await mustBeOn(t, 'moves', 'node2');
      await t.lab.partition(['node2']);
      await t.lab.stopAgent('node2', 'SIGKILL');
      await expectWithin('node2 is unhealthy', 60, async () =>
        /node2: \S+\n {3}└ Status: Unhealthy\n/.test(await ok(t, 'info')),
      );
      mustMatch(await ok(t, 'ps', '-a'), /Host Down +.*node2\//);
      await refused(
        t,
        /unable to find a node that satisfies node==node2|No healthy/,
        'run',
        '-d',
        '-e',
        'constraint:node==node2',
        IMAGE,
      );
      await refused(t, /running on unhealthy node node2/, 'logs', 'glob');
    },
  },
  {
    id: 'S1-19',
    says: 'reschedule:on-node-failure then starts the container on another node',
    run: (t) =>
      expectWithin('the container runs on another node', 60, async () =>
        (await names(t)).some((name) => /^node[13]\/moves$/.test(name)),
      ),
  },
  {
    id: 'S1-11',
    says: 'a node that returns is healthy again, without the rescheduled container',
    run: async (t) => {
      await t.lab.heal();
      await t.restartAgent('node2');
      // Each request asks the nodes again, so one answer of a starting agent does not promise the next.
      await expectWithin('node2 is healthy', 60, async () => {
        const info = await ok(t, 'info');
        must(!info.includes('Unhealthy'), /└ Error: .*/.exec(info)?.[0] ?? 'a node is unhealthy');
        await mustBeOn(t, 'glob', 'node2');
        return true;
      });
      await expectWithin('only the replacement is left', 60, async () => {
        const found = (await names(t, '-a')).filter((name) => name.endsWith('/moves'));
        mustMatch(found.join(), /^node[13]\/moves$/, 'the list');
        return true;
      });
    },
  },
  {
    id: 'S1-12',
    says: 'a restarted manager lists the same containers',
    run: async (t) => {
      const before = (await names(t, '-a')).toSorted();
      await t.restartAgent('node1');
      await expectWithin('the same containers are listed', 60, async () => {
        const now = (await t.docker(['ps', '-a', '--format', '{{.Names}}'])).stdout;
        return now.trim().split('\n').toSorted().join() === before.join();
      });
    },
  },
];
