// One scenario for all engines and Nodes. It acts as a user does: from the laptop, and by scripts on the hosts.
import type { Test } from 'tap';
import { quoteWord, quoteWords } from '../../src/base/shell-words.ts';
import { scratch } from '../e2e/support/lab.ts';
import {
  cannotRunSshHosts,
  LAPTOP_ADDRESS,
  LAPTOP_ADDRESS6,
  type SshHost,
  type SshHosts,
} from '../e2e/support/ssh-hosts.ts';
import { CADDY_IMAGE, importCaddyImage } from '../support/caddy.ts';
import { buildRootfs } from '../support/image.ts';
import type { Pebble } from '../support/pebble.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { TOOLS_CACHE, toolFolder } from '../support/tools.ts';
import { until } from '../support/until.ts';
import { BUILDER_SOCKET, DOCKER_20, type Engine, INSTALL_PLUGINS } from './engines.ts';
import { OUTSIDE_NAMES, REGISTRY, STOP_REGISTRY, startInternet } from './internet.ts';
import { PUBLISHED_PORT, SECRET, SHOP_NAME, writeShop } from './shop.ts';

/** A host with systemd and a running engine, on the laptop's link. The laptop can log in as `root@NAME`. */
export type SuiteHost = Pick<SshHost, 'name' | 'address' | 'address6' | 'sh'>;

export interface SuiteOptions {
  readonly site: SshHosts;
  /** The manager, and the worker. The worker has the volume and the compose project, and is restarted. */
  readonly hosts: readonly [SuiteHost, SuiteHost];
  /** The engine that the suite starts on the laptop. The hosts have the same program, in any version. The default is Docker 20. */
  readonly engine?: Engine;
  /** Files for `shoal node add --package`. */
  readonly packages?: readonly string[];
  /** Multiplies all time limits. */
  readonly timeFactor?: number;
}

const WAIT_SECONDS = 120;
const REQUEST_SECONDS = 20;
const BASE_IMAGE = `${REGISTRY}/busybox:1`;

const lookUp = (type: 'a' | 'aaaa', name: string) =>
  `nslookup -type=${type} ${name} | awk '/^Address: / { print $2 }'`;

/** Succeeds in a task that knows and reaches all tasks of the stack. */
const REACH_ALL = `set -e -- $(${lookUp('a', 'tasks.web')}); [ $# = 3 ]
  for server in "$@" web store; do get $server; done`;

/** Why the suite cannot run here with these further tools, for tap's `skip`. */
export function cannotRunSuite(...tools: readonly string[]): string | false {
  const missing = ['docker-cli-29', ...tools].filter((name) => toolFolder(name) === undefined);
  return (
    cannotRunSshHosts ||
    skipUnless('lab', 'busybox', 'docker', 'dockerd', 'docker-registry', 'acme', 'caddy') ||
    (missing.length > 0 && `needs ${missing.join(', ')}: run npm run test:tools`)
  );
}

/** Runs the scenario as subtests of `t`. The swarm stays up until `t` ends. */
export async function runSuite(t: Test, options: SuiteOptions): Promise<Suite> {
  const { site, hosts, engine = DOCKER_20, packages = [], timeFactor = 1 } = options;
  const { pebble, connect } = await startInternet(t, site);
  await Promise.all([site.laptop, ...hosts].map((machine) => machine.sh(connect)));
  await pebble.setAddresses(
    SHOP_NAME,
    hosts.map(({ address }) => address),
  );
  const folder = scratch(t);
  // An emulated host stalls for seconds while it starts containers, and would lose its replicas.
  writeShop(folder, timeFactor > 1 ? 'shoal.replace-after: 1m' : '');
  const suite = new Suite({ site, hosts, engine, packages, timeFactor }, pebble, folder);
  await suite.run(t);
  return suite;
}

export class Suite {
  readonly #options: Required<SuiteOptions>;
  readonly #pebble: Pebble;
  readonly #folder: string;
  readonly #manager: SuiteHost;
  readonly #worker: SuiteHost;
  readonly #waitSeconds: number;
  /** A replica of `web` that the deployment has put on the manager, and thus not beside the store. */
  #managerTask = '';

  constructor(options: Required<SuiteOptions>, pebble: Pebble, folder: string) {
    this.#options = options;
    this.#pebble = pebble;
    this.#folder = folder;
    [this.#manager, this.#worker] = options.hosts;
    this.#waitSeconds = Math.ceil(WAIT_SECONDS * options.timeFactor);
  }

  async run(t: Test): Promise<void> {
    const step = (name: string, work: (t: Test) => Promise<void>) =>
      t.test(name, { timeout: 5000 * this.#waitSeconds }, work);
    await step('node add makes a swarm', (t) => this.#addNodes(t));
    if (t.passing()) await step('the stack is built and deployed', (t) => this.#deploy(t));
    if (!t.passing()) return;
    await step('exec and logs', (t) => this.#checkStreams(t));
    await step('visitors keep their addresses', (t) => this.#checkVisitors(t));
    await step('names, secrets and volumes', (t) => this.#checkTasks(t));
    await step('a compose project on an overlay and a bridge', (t) => this.#runProject(t));
    await step('an image comes from a peer', (t) => this.#fetchFromPeer(t));
    await step('the agents restart', (t) => this.#restartAgents(t));
    await step('an engine restarts', async (t) => {
      await this.#worker.sh(`systemctl restart ${this.#options.engine.program}`);
      await this.checkRecovery(t);
    });
    // After the restarts, so the agent must follow the engine's events again.
    await step('an unhealthy task is replaced', (t) => this.#failHealthCheck(t));
  }

  /** Runs a script on the laptop, in the stack's folder and with `SHOAL_HOST`. Throws if it fails. */
  async sh(script: string): Promise<string> {
    const env = `SHOAL_HOST=ssh://root@${this.#manager.name} BASE=${BASE_IMAGE} STORE_NODE=${this.#worker.name}`;
    const { code, signal, stdout, stderr } = await this.#options.site.run(
      `set -o pipefail; cd ${this.#folder}; export ${env}\n${script}`,
      2000 * this.#waitSeconds,
    );
    if (code !== 0) throw new Error(`${script}: exit ${code ?? signal}: ${stderr}${stdout}`);
    return stdout.trim();
  }

  /** Waits until the stack runs again after a restart or a reboot, and checks all that it serves. */
  async checkRecovery(t: Test): Promise<void> {
    // The manager may still list tasks that have ended, so the tasks themselves must answer.
    await this.#retry('all tasks answer', async () => {
      for (const task of ['store', this.#managerTask]) await this.#exec(task, REACH_ALL);
      for (const { address } of this.#options.hosts) await this.#fetchSecurely(address, '/');
    });
    await this.#checkVisitors(t);
    await this.#checkTasks(t);
    t.match(this.#pebble.count(), { certificates: 1 }, 'the first certificate still serves');
  }

  async #addNodes(t: Test): Promise<void> {
    const { hosts, packages } = this.#options;
    const flags = quoteWords(packages.flatMap((file) => ['--package', file]));
    const targets = hosts.map(({ name }) => `root@${name}`).join(' ');
    await Promise.all([
      this.#makeImages(),
      this.sh(
        `unset SHOAL_HOST; shoal node add --timeout ${this.#waitSeconds}s ${flags} ${targets}`,
      ),
    ]);
    t.strictSame(
      (await this.sh(`shoal node ls --format '{{.Hostname}} {{.Status}}'`)).split('\n').sort(),
      hosts.map(({ name }) => `${name} Ready`).sort(),
    );
  }

  /** Gives the registry busybox, and the laptop's engine also Caddy. */
  async #makeImages(): Promise<void> {
    const { site, engine } = this.#options;
    await this.sh(engine.onLaptop);
    await this.#retry("the laptop's engine answers", () =>
      this.sh(
        `curl -fs --unix-socket ${BUILDER_SOCKET} http://engine/_ping || { tail /run/engine.log; false; }`,
      ),
    );
    await this.sh(
      `${engine.program} import -c 'ENV PATH=/bin' ${buildRootfs()} $BASE; ${engine.program} push $BASE`,
    );
    importCaddyImage([`/proc/${site.laptop.pid}/root${BUILDER_SOCKET}`]);
  }

  async #deploy(t: Test): Promise<void> {
    await this.sh(`caddy=$(shoal image push -q ${CADDY_IMAGE})
      shoal swarm update ${quoteWords(this.#pebble.flags)} --label-add shoal.http.image=$caddy`);
    // By default a digest lookup is abandoned after 5 s, which podman can exceed on a busy machine.
    const deploy = `shoal stack deploy -c compose.yml --resolve-image always --wait --wait-timeout ${this.#waitSeconds} shop 2>&1`;
    const output = await this.sh(deploy);
    t.match(output, new RegExp(`^Building shop_web .* with ${this.#options.engine.program}`, 'm'));
    t.match(output, `https://${SHOP_NAME}: served`);
    const tasks = await this.#listTasks();
    for (const { name, address } of this.#options.hosts) {
      t.equal(await this.#fetchSecurely(address, '/'), 'shop', `${name} serves HTTPS at once`);
      t.match(tasks, new RegExp(`^shop_web\\.\\d ${name} `, 'm'), `${name} runs the built image`);
    }
    this.#managerTask = new RegExp(`(web\\.\\d) ${this.#manager.name} `).exec(tasks)?.[1] ?? '';
    await this.sh(deploy);
    t.equal(await this.#listTasks(), tasks, 'an unchanged source replaces no task');
  }

  async #checkStreams(t: Test): Promise<void> {
    const exec = 'shoal service exec';
    const write = `echo stored | ${exec} -i shop_store tee /data/index.html`;
    t.equal(await this.sh(write), 'stored', 'exec passes input and its end');
    const fail = `${exec} shop_store sh -c 'echo out; echo err >&2; exit 7' 2>/run/err || echo $?; cat /run/err`;
    t.equal(await this.sh(fail), 'out\n7\nerr', 'exec passes both streams and the exit code');
    t.match(await this.sh(`${exec} -t shop_store tty`), /^\/dev\/pts\/\d+$/, 'exec has a terminal');
    const logs = 'shoal service logs --raw shop_store 2>/run/err; echo -; cat /run/err';
    t.equal(await this.sh(logs), 'to stdout\n-\nto stderr', 'logs keep the streams apart');
  }

  async #checkVisitors(t: Test): Promise<void> {
    const path = '/cgi-bin/visitor';
    for (const { address, address6 } of this.#options.hosts)
      for (const [server, client] of [
        [address, LAPTOP_ADDRESS],
        [`[${address6}]`, LAPTOP_ADDRESS6],
      ] as const) {
        // Three requests reach the three tasks in turn, and thus both nodes.
        const answers = await this.#curl(`http://${server}:${PUBLISHED_PORT}${path} `.repeat(3));
        t.strictSame(answers.split('\n'), [client, client, client], `published port of ${server}`);
        t.equal(await this.#fetchSecurely(server, path), client, `X-Forwarded-For of ${server}`);
      }
  }

  async #checkTasks(t: Test): Promise<void> {
    const outside = Object.fromEntries(
      Object.keys(OUTSIDE_NAMES).map((name) => [`get ${name}`, 'outside']),
    );
    await this.#checkCommands(t, this.#managerTask, {
      ...outside,
      'get store': 'stored',
      'get $(hostname)': 'shop',
      'get localhost': 'shop',
      'cat /proc/sys/net/core/somaxconn /proc/sys/net/ipv4/conf/eth0/arp_notify': '777 1',
      [`get $(${lookUp('a', 'store')})`]: 'stored',
      [`get [$(${lookUp('aaaa', 'store')})]`]: 'stored',
      [`get [$(${lookUp('aaaa', 'tasks.store')})]`]: 'stored',
      [`awk '$2 == "printer" { print $1 }' /etc/hosts`]: '192.0.2.77',
    });
    await this.#checkCommands(t, 'store', {
      ...outside,
      'get shop_web': 'shop',
      [`${lookUp('a', 'tasks.web')} | wc -l`]: '3',
      'cat /run/secrets/password': SECRET,
      'stat -Lc "%u %a" /run/secrets/password': '65534 400',
    });
  }

  async #failHealthCheck(t: Test): Promise<void> {
    const id = await this.sh('shoal service ps -q -f desired-state=running shop_store');
    await this.#exec('store', 'rm /tmp/well');
    const error = await until(
      'the task fails',
      1000 * this.#waitSeconds,
      async () =>
        (await this.sh(
          `shoal service ps --no-trunc -f id=${id} --format '{{.Error}}' shop_store`,
        )) || undefined,
    );
    t.match(error, /unhealthy/);
    const page = await this.#retry('a new task answers', () =>
      this.#exec('store', 'test -e /tmp/well && get store'),
    );
    t.equal(page, 'stored', 'the new task has the volume');
  }

  async #runProject(t: Test): Promise<void> {
    const socket = '/run/worker.sock';
    await this.sh(`${INSTALL_PLUGINS}
      ssh -fN -o ExitOnForwardFailure=yes -L ${socket}:/run/shoal/docker.sock root@${this.#worker.name} &>/run/ssh.log`);
    const docker = (args: string) =>
      this.sh(`${TOOLS_CACHE}/docker-cli-29/bin/docker -H unix://${socket} ${args}`);
    const compose = (args: string) => docker(`compose -f project.yml ${args}`);
    const get = (from: string, name: string) =>
      compose(`exec -T ${from} ${this.#inShell(`get ${name}`)}`);
    t.match(await docker(`version --format '{{.Client.Version}}'`), /^29\./, 'docker CLI 29');
    // conda's compose gives its version as "dev". The path of its Go module has the major version.
    const module = `grep -aom1 'docker/compose/v[0-9]*' ~/.docker/cli-plugins/docker-compose | sort -u`;
    t.equal(await this.sh(module), 'docker/compose/v5', 'compose 5');

    await compose('up -d');
    for (const name of ['app', 'cache'])
      await this.#retry(`${name} listens`, () => get(name, '127.0.0.1'));
    t.equal(await get('app', 'cache'), 'cache', 'a name of the bridge');
    t.equal(await get('app', 'shop_web'), 'shop', 'a name of the overlay');
    t.equal(await get('app', 'four.example.org'), 'outside', 'an outside name');
    t.equal(await get('cache', 'app'), 'app', 'the bridge knows the container');
    t.equal(await this.#exec('store', 'get app'), 'app', 'the overlay knows the container');
    const containers = await compose('ps -q | sort');
    t.match(containers, /^\w+\n\w+$/);
    await compose('up -d');
    t.equal(await compose('ps -q | sort'), containers, 'a second up replaces no container');
    await docker('network disconnect shop_default project-app-1');
    t.equal(await get('app', 'cache'), 'cache', 'a name of the bridge, without the overlay');
    await docker('network connect shop_default project-app-1');
    t.equal(await get('app', 'shop_web'), 'shop', 'a name of the overlay, after a return');
    await compose('down');
    t.equal(await docker('network ls -q -f name=project_default'), '', 'down removes the bridge');
  }

  /** Only the worker has pulled the store's image. */
  async #fetchFromPeer(t: Test): Promise<void> {
    const image = await this.sh(
      `shoal service inspect --format '{{.Spec.TaskTemplate.ContainerSpec.Image}}' shop_store`,
    );
    if (!t.match(image, `${BASE_IMAGE}@sha256:`, 'the deployment has pinned the image')) return;
    await this.sh(`${STOP_REGISTRY}
      timeout ${this.#waitSeconds} shoal service create --name shop_copy --constraint node.hostname==${this.#manager.name} \\
        --stop-signal SIGKILL ${image} sleep 100000`);
    t.equal(
      await this.#exec('copy', 'get four.example.org'),
      'outside',
      'a task without a network',
    );
    t.match(
      await this.#manager.sh(`${this.#options.engine.program} images --format '{{.Repository}}'`),
      'copy.shoal.invalid/',
    );
    await this.sh('shoal service rm shop_copy');
  }

  async #restartAgents(t: Test): Promise<void> {
    const tasks = await this.#listTasks();
    for (const host of this.#options.hosts) await host.sh('systemctl restart shoal');
    await this.checkRecovery(t);
    t.equal(await this.#listTasks(), tasks, 'the agents have adopted all tasks');
    await this.sh(`shoal status --wait --brief --ignore-warnings --timeout ${this.#waitSeconds}s`);
  }

  #listTasks(): Promise<string> {
    return this.sh(
      `shoal stack ps shop -f desired-state=running --format '{{.Name}} {{.Node}} {{.ID}}' | sort`,
    );
  }

  /** Compares the output of each command with its value. One exec runs them all. */
  async #checkCommands(
    t: Test,
    task: string,
    wanted: Readonly<Record<string, string>>,
  ): Promise<void> {
    const script = Object.keys(wanted).map((command) => `echo = $(${command} 2>&1)`);
    const lines = (await this.#exec(task, script.join('\n'))).split('\n');
    for (const [index, [command, output]] of Object.entries(wanted).entries())
      t.equal(lines[index], `= ${output}`, `${task}: ${command}`);
  }

  #exec(task: string, script: string): Promise<string> {
    return this.sh(`shoal service exec shop_${task} ${this.#inShell(script)}`);
  }

  /** Returns the command for a script in a container, in which `get HOST` prints a server's page. */
  #inShell(script: string): string {
    const get = `get() { timeout ${this.#requestSeconds} wget -qO- "http://$1/"; }`;
    return `sh -fc ${quoteWord(`${get}\n${script}`)}`;
  }

  get #requestSeconds(): number {
    return Math.ceil(REQUEST_SECONDS * this.#options.timeFactor);
  }

  #curl(args: string): Promise<string> {
    return this.sh(`curl -gfsS --fail-early -m ${this.#requestSeconds} ${args}`);
  }

  #fetchSecurely(server: string, path: string): Promise<string> {
    return this.#curl(
      `--cacert ${this.#pebble.rootFile} --resolve ${SHOP_NAME}:443:${server} https://${SHOP_NAME}${path}`,
    );
  }

  /** Repeats `attempt` until it does not throw. The error after the time limit has the last failure. */
  async #retry<Value>(what: string, attempt: () => Promise<Value>): Promise<Value> {
    let failure: unknown;
    const probe = async () => {
      try {
        return { value: await attempt() };
      } catch (error) {
        failure = error;
        return undefined;
      }
    };
    const { value } = await until(what, 1000 * this.#waitSeconds, probe).catch((error: Error) => {
      throw new Error(`${error.message}: ${failure}`);
    });
    return value;
  }
}
