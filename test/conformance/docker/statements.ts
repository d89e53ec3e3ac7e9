import {
  expectWithin,
  must,
  mustMatch,
  mustRefuse,
  mustSucceed,
  oneLine,
  type Statement,
} from './expect.ts';
import type { SwarmTarget } from './target.ts';

interface State {
  /** Join token of workers. */
  token?: string;
  /** First task of the service `web`. */
  firstTask?: string;
}

/** Runs docker at node 1. */
async function docker(target: SwarmTarget, ...args: string[]): Promise<string> {
  return mustSucceed(args, await target.docker(1, args));
}

async function refused(
  target: SwarmTarget,
  node: number,
  pattern: RegExp,
  ...args: string[]
): Promise<void> {
  mustRefuse(args, await target.docker(node, args), pattern);
}

const createArgs = (name: string, ...args: string[]) => [
  ...['service', 'create', '--detach', '--no-resolve-image', '--name', name],
  // A shell as process 1 ignores SIGTERM.
  ...['--stop-grace-period', '1s', ...args],
];
const create = (target: SwarmTarget, name: string, ...args: string[]) =>
  docker(target, ...createArgs(name, ...args));

/** Cells of a table with columns separated by two or more spaces. */
const rowsOf = (text: string): string[][] =>
  text
    .trimEnd()
    .split('\n')
    .map((line) => line.split(/ {2,}/).map((cell) => cell.trim()));

interface Task {
  readonly id: string;
  readonly name: string;
  readonly node: string;
  readonly desired: string;
  readonly current: string;
  readonly error: string;
}

async function tasks(target: SwarmTarget, service: string): Promise<Task[]> {
  const format = '{{.ID}}\t{{.Name}}\t{{.Node}}\t{{.DesiredState}}\t{{.CurrentState}}\t{{.Error}}';
  const text = await docker(target, 'service', 'ps', '--no-trunc', '--format', format, service);
  return text
    .trimEnd()
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => {
      const [id = '', name = '', node = '', desired = '', current = '', error = ''] =
        line.split('\t');
      return { id, name, node, desired, current, error };
    });
}

const running = (list: readonly Task[]) =>
  list.filter(({ desired, current }) => desired === 'Running' && current.startsWith('Running'));

const untilRunning = (target: SwarmTarget, service: string, count: number) =>
  expectWithin(`${count} tasks of ${service} run`, 30, async () => {
    const list = running(await tasks(target, service));
    return list.length === count && list;
  });

/** Responses of `count` new connections. */
async function responses(
  target: SwarmTarget,
  node: number,
  url: string,
  count: number,
): Promise<string[]> {
  const all: string[] = [];
  for (let i = 0; i < count; i += 1) {
    const { code, stdout, stderr } = await target.curl(node, url);
    must(code === 0, `curl ${url} at node ${node}: ${oneLine(stderr)}`);
    all.push(stdout.trim());
  }
  return all;
}

/** Waits until `count` connections through each node reach `count` tasks. */
const untilBalanced = (target: SwarmTarget, port: number, count: number) =>
  expectWithin(`${count} connections reach ${count} tasks`, 15, async () => {
    for (const node of [1, 2, 3]) {
      const url = `http://${target.node(node).address}:${port}/`;
      const names = await responses(target, node, url, count);
      must(new Set(names).size === count, `through node ${node}: ${names.join(', ')}`);
    }
    return true;
  });

const untilUpdate = (target: SwarmTarget, state: RegExp, onPoll: () => Promise<void>) =>
  expectWithin(`update status ${state.source}`, 90, async () => {
    await onPoll();
    const format = '{{.UpdateStatus.State}}';
    return state.test(await docker(target, 'service', 'inspect', '-f', format, 'web'));
  });

/** Hostname of the second node. */
async function secondNode(target: SwarmTarget): Promise<string> {
  const names = await docker(target, 'node', 'ls', '--format', '{{.Hostname}}');
  return names.trim().split('\n').toSorted()[1] ?? '';
}

const ID = /^[a-z0-9]{25}$/;

export const STATEMENTS: readonly Statement<SwarmTarget, State>[] = [
  {
    id: 'S0-07',
    says: 'outside a swarm, node ls is refused',
    run: (t) =>
      refused(
        t,
        1,
        /This node is not a swarm manager\. Use "docker swarm init" or "docker swarm join"/,
        ...['node', 'ls'],
      ),
  },
  {
    id: 'S0-01',
    says: 'swarm init prints four paragraphs with a join command',
    run: async (t, state) => {
      const { address } = t.node(1);
      const out = await docker(t, 'swarm', 'init', '--advertise-addr', address);
      const shape =
        /^Swarm initialized: current node \([a-z0-9]{25}\) is now a manager\.\n\nTo add a worker to this swarm, run the following command:\n\n {4}docker swarm join --token (SWMTKN-1-[0-9a-z]{50}-[0-9a-z]{25}) \S+:2377\n\nTo add a manager to this swarm, run 'docker swarm join-token manager' and follow the instructions\./;
      mustMatch(out, shape);
      state.token = shape.exec(out)?.[1] ?? '';
      must(out.includes(`${address}:2377`), 'the join command has another address');
    },
  },
  {
    id: 'S0-03',
    says: 'the join command works on other hosts',
    run: async (t, { token = '' }) => {
      const args = ['swarm', 'join', '--token', token, `${t.node(1).address}:2377`];
      for (const node of [2, 3])
        mustMatch(
          mustSucceed(args, await t.docker(node, args)),
          /^This node joined a swarm as a worker\.\n/,
        );
    },
  },
  {
    id: 'S0-04',
    says: 'node ls: columns, star, Leader, empty manager status of workers, Ready',
    run: (t) =>
      expectWithin('three nodes are Ready', 20, async () => {
        const [header = [], ...rows] = rowsOf(await docker(t, 'node', 'ls'));
        must(
          header.join() === 'ID,HOSTNAME,STATUS,AVAILABILITY,MANAGER STATUS,ENGINE VERSION',
          header.join(),
        );
        must(rows.length === 3, `${rows.length} rows`);
        must(rows.filter(([id = '']) => / \*$/.test(id)).length === 1, 'not exactly one star');
        must(
          rows.every((row) => row.includes('Ready') && row.includes('Active')),
          'not all nodes are Ready and Active',
        );
        must(rows.filter((row) => row.includes('Leader')).length === 1, 'not exactly one Leader');
        return rows.every(([id = '']) => ID.test(id.replace(/ \*$/, '')));
      }),
  },
  {
    id: 'S0-09',
    says: 'a worker refuses cluster commands',
    run: (t) =>
      refused(
        t,
        2,
        /This node is not a swarm manager\. Worker nodes can't be used to view or modify/,
        ...['node', 'ls'],
      ),
  },
  {
    id: 'S4-04',
    says: 'join-token prints the join command again',
    run: async (t, { token = '' }) => {
      mustMatch(
        await docker(t, 'swarm', 'join-token', 'worker'),
        new RegExp(`docker swarm join --token ${token} `),
      );
      mustMatch(await docker(t, 'swarm', 'join-token', '-q', 'manager'), /^SWMTKN-1-/);
    },
  },
  {
    id: 'S4-12',
    says: 'network ls shows the ingress overlay',
    run: async (t) => mustMatch(await docker(t, 'network', 'ls'), /ingress +overlay +swarm/),
  },
  {
    id: 'S4-10',
    says: 'network create prints an id of 25 characters',
    run: async (t) => {
      const args = ['network', 'create', '--attachable', '--driver', 'overlay', 'backend'];
      mustMatch((await docker(t, ...args)).trim(), ID);
    },
  },
  {
    id: 'S3-05',
    says: 'service create --detach prints only the id',
    run: async (t) => {
      const flags = ['--publish', '8080:80', '--stop-grace-period', '1s'];
      mustMatch((await create(t, 'web', ...flags, ...t.workload.server)).trim(), ID);
      await untilRunning(t, 'web', 1);
    },
  },
  {
    id: 'S3-07',
    says: 'service ls: mode, replicas, image, ports',
    run: async (t) => {
      const [header = [], row = []] = rowsOf(await docker(t, 'service', 'ls'));
      must(header.join() === 'ID,NAME,MODE,REPLICAS,IMAGE,PORTS', header.join());
      const [id = '', name, mode, replicas, , ports] = row;
      must(/^[a-z0-9]{12}$/.test(id), `id ${id}`);
      must([name, mode, replicas].join() === 'web,replicated,1/1', row.join());
      must(ports === '*:8080->80/tcp', `ports ${ports}`);
    },
  },
  {
    id: 'S3-08',
    says: 'service ps: name with slot, node, Running since',
    run: async (t, state) => {
      const [task] = await tasks(t, 'web');
      must(task?.name === 'web.1' && task.desired === 'Running', JSON.stringify(task));
      mustMatch(task.current, /^Running /);
      state.firstTask = task.id;
    },
  },
  {
    id: 'S3-09',
    says: 'every node responds on a published port, also on its loopback address',
    run: async (t) => {
      for (const node of [1, 2, 3])
        for (const host of ['127.0.0.1', t.node(node).address])
          await expectWithin(`${host}:8080 at node ${node}`, 10, () =>
            responses(t, node, `http://${host}:8080/`, 1),
          );
    },
  },
  {
    id: 'S3-10',
    says: 'update --replicas keeps task 1 and spreads the others',
    run: async (t, { firstTask }) => {
      const out = await docker(t, 'service', 'update', '--replicas=5', '--detach=true', 'web');
      mustMatch(out, /^web\n/);
      const list = await untilRunning(t, 'web', 5);
      must(
        list.some(({ id }) => id === firstTask),
        'task 1 was replaced',
      );
      const perNode = ['1', '2', '3']
        .map((n) => list.filter(({ node }) => node.endsWith(n)).length)
        .toSorted();
      must(perNode.join() === '1,2,2', `spread ${perNode.join('/')}`);
    },
  },
  {
    id: 'S3-11',
    says: 'five connections through one node reach five tasks',
    run: (t) => untilBalanced(t, 8080, 5),
  },
  {
    id: 'S4-14',
    says: 'five more reach them in the same order: round-robin per node',
    run: async (t) => {
      const names = await responses(t, 1, 'http://localhost:8080/', 10);
      must(names.slice(0, 5).join() === names.slice(5).join(), names.join(', '));
    },
  },
  {
    id: 'S3-12',
    says: 'a port belongs to one service',
    run: (t) =>
      refused(
        t,
        1,
        /port '8080' is already in use by service 'web' \([a-z0-9]{25}\) as an ingress port/,
        ...createArgs('other', '-p', '8080:80', ...t.workload.sleep),
      ),
  },
  {
    id: 'S3-13',
    says: 'service logs prints the lines of all tasks, prefixed with task and node',
    run: (t) =>
      expectWithin('logs of five tasks', 15, async () => {
        const out = await docker(t, 'service', 'logs', 'web');
        const slots = new Set(
          [...out.matchAll(/^web\.(\d)\.[a-z0-9]{12}@\S+ +\| /gm)].map(([, slot]) => slot),
        );
        must(slots.size === 5, `slots ${[...slots].join()} of: ${oneLine(out)}`);
        return true;
      }),
  },
  {
    id: 'S3-15',
    says: 'a rolling update replaces tasks one at a time',
    run: async (t) => {
      const flags = ['--no-resolve-image', '--update-monitor', '1s', '--detach=true'];
      await docker(t, 'service', 'update', ...flags, '--image', t.workload.images[1], 'web');
      let least = 5;
      await untilUpdate(t, /completed/, async () => {
        least = Math.min(least, running(await tasks(t, 'web')).length);
      });
      must(least >= 4, `at one time only ${least} of 5 tasks ran`);
    },
  },
  {
    id: 'S3-16',
    says: 'service ps then shows the history of each slot',
    run: async (t) => {
      const out = await docker(t, 'service', 'ps', 'web');
      const old = out.split('\n').filter((line) => /\\_ web\.\d .*Shutdown +Shutdown /.test(line));
      must(old.length === 5, `${old.length} earlier tasks: ${oneLine(out)}`);
    },
  },
  {
    id: 'S4-07',
    says: 'service create without --detach shows progress until the service has converged',
    run: async (t) => {
      const flags = ['--replicas', '2', '--publish', 'published=8000,target=80'];
      const args = createArgs('simple', ...flags, '--stop-grace-period', '1s');
      const attached = [...args.filter((arg) => arg !== '--detach'), ...t.workload.server];
      const out = await docker(t, ...attached);
      mustMatch(out, /overall progress: 2 out of 2 tasks/);
      mustMatch(out, /verify: Service( \S+)? converged/);
    },
  },
  {
    id: 'S4-21',
    says: 'a global service runs once on each node',
    run: async (t) => {
      await create(t, 'glob', '--mode', 'global', ...t.workload.sleep);
      await untilRunning(t, 'glob', 3);
      mustMatch(await docker(t, 'service', 'ls', '--filter', 'name=glob'), /glob +global +3\/3/);
    },
  },
  {
    id: 'job',
    says: 'a replicated job completes',
    run: async (t) => {
      const flags = ['--mode', 'replicated-job', '--replicas', '3', '--max-concurrent', '2'];
      await create(t, 'job', ...flags, ...t.workload.job);
      await expectWithin('three tasks are complete', 30, async () => {
        const list = await tasks(t, 'job');
        return list.length === 3 && list.every(({ current }) => current.startsWith('Complete'));
      });
    },
  },
  {
    id: 'restart',
    says: 'a failing task is restarted by its policy, and service ps lists the failures',
    run: async (t) => {
      const flags = ['--restart-delay', '200ms', '--restart-max-attempts', '2'];
      await create(t, 'bad', ...flags, ...t.workload.failing);
      await expectWithin('three attempts failed', 30, async () => {
        const list = await tasks(t, 'bad');
        return (
          list.length === 3 &&
          list.every(
            ({ current, error }) => /^Failed/.test(current) && /non-zero exit \(1\)/.test(error),
          )
        );
      });
      await docker(t, 'service', 'rm', 'bad');
    },
  },
  {
    id: 'pending',
    says: 'a task that fits on no node shows the reason',
    run: async (t) => {
      await create(t, 'nowhere', '--constraint', 'node.labels.zone==mars', ...t.workload.sleep);
      await expectWithin('the reason is shown', 15, async () => {
        const [task] = await tasks(t, 'nowhere');
        return /no suitable node \(scheduling constraints not satisfied on 3 nodes\)/.test(
          task?.error ?? '',
        );
      });
      await docker(t, 'service', 'rm', 'nowhere');
    },
  },
  {
    id: 'constraint',
    says: 'constraints select nodes by label',
    run: async (t) => {
      const name = await secondNode(t);
      await docker(t, 'node', 'update', '--label-add', 'disk=fast', name);
      const flags = ['--replicas', '2', '--constraint', 'node.labels.disk==fast'];
      await create(t, 'fast', ...flags, ...t.workload.sleep);
      const list = await untilRunning(t, 'fast', 2);
      must(
        list.every(({ node }) => node === name),
        list.map(({ node }) => node).join(),
      );
      await docker(t, 'service', 'rm', 'fast');
    },
  },
  {
    id: 'rollback',
    says: 'service rollback restores the previous spec',
    run: async (t) => {
      const format = '{{.Spec.TaskTemplate.ContainerSpec.Image}}';
      const image = () => docker(t, 'service', 'inspect', '-f', format, 'web');
      const before = await image();
      await docker(t, 'service', 'rollback', '-d', 'web');
      must((await image()) !== before, `the image is still ${before}`);
      await untilUpdate(t, /rollback_completed/, async () => undefined);
    },
  },
  {
    id: 'scale',
    says: 'service scale changes the number of replicas',
    run: async (t) => {
      mustMatch(
        await docker(t, 'service', 'scale', '-d', 'web=2', 'simple=3'),
        /web scaled to 2\nsimple scaled to 3/,
      );
      await untilRunning(t, 'web', 2);
      await untilRunning(t, 'simple', 3);
    },
  },
  {
    id: 'secrets',
    says: 'secrets and configs are files of the tasks, and cannot be removed while in use',
    run: async (t) => {
      await t.docker(1, ['secret', 'create', 'sec', '-'], 'hush');
      await t.docker(1, ['config', 'create', 'cfg', '-'], 'plain');
      const files = ['--secret', 'sec', '--config', 'source=cfg,target=/etc/shoal-cfg'];
      await create(
        t,
        'reader',
        ...[...files, '--restart-condition', 'none', t.workload.images[0]],
        ...['sh', '-c', 'cat /run/secrets/sec /etc/shoal-cfg; echo; sleep 100000'],
      );
      await expectWithin('the task has read both', 30, async () =>
        /hushplain/.test(await docker(t, 'service', 'logs', '--raw', 'reader')),
      );
      const remove = ['secret', 'rm', 'sec'];
      await refused(t, 1, /secret 'sec' is in use by the following service: reader/, ...remove);
      await docker(t, 'service', 'rm', 'reader');
      await expectWithin(
        'the secret is removed',
        15,
        async () => (await t.docker(1, remove)).code === 0,
      );
    },
  },
  {
    id: 'S4-13',
    says: 'services of one network resolve each other by name, and all tasks as tasks.NAME',
    run: async (t) => {
      const attached = ['--network', 'backend'];
      await create(t, 'db', '--replicas', '2', ...attached, ...t.workload.server);
      await untilRunning(t, 'db', 2);
      const [image] = t.workload.images;
      const script =
        image === 'host'
          ? 'for i in 1 2 3 4; do curl -s -m 5 http://db/; done; getent ahostsv4 tasks.db | sort -u; sleep 100000'
          : 'for i in 1 2 3 4; do wget -qO- http://db/; done; nslookup tasks.db; sleep 100000';
      await create(t, 'asker', ...attached, image, 'sh', '-c', script);
      await expectWithin('two tasks respond through the VIP', 30, async () => {
        const out = await docker(t, 'service', 'logs', '--raw', 'asker');
        const names = new Set(out.split('\n').filter((line) => /^[0-9a-z-]{4,}$/.test(line)));
        return names.size === 2;
      });
      await docker(t, 'service', 'rm', 'asker', 'db');
    },
  },
  {
    id: 'S0-11',
    says: 'stack deploy creates the network, then the service',
    run: async (t) => {
      const [image, ...command] = t.workload.server;
      const compose = JSON.stringify({
        version: '3',
        services: {
          web: {
            image,
            command: command.map((word) => word.replaceAll('$', '$$$$')),
            stop_grace_period: '1s',
            deploy: { replicas: 3, restart_policy: { condition: 'on-failure' } },
            ports: ['4000:80'],
            networks: ['webnet'],
          },
        },
        networks: { webnet: null },
      });
      const args = ['stack', 'deploy', '-c', '-', '--resolve-image', 'never', 'lab'];
      const out = mustSucceed(args, await t.docker(1, args, compose));
      must(out === 'Creating network lab_webnet\nCreating service lab_web\n', out);
      await untilRunning(t, 'lab_web', 3);
      const again = await t.docker(1, args, compose);
      mustMatch(again.stdout, /^Updating service lab_web \(id: [a-z0-9]{25}\)\n$/);
    },
  },
  {
    id: 'S0-12',
    says: 'stack ps, stack services and stack ls',
    run: async (t) => {
      const [header = [], row = []] = rowsOf(await docker(t, 'stack', 'ps', 'lab'));
      must(
        header.slice(0, 6).join() === 'ID,NAME,IMAGE,NODE,DESIRED STATE,CURRENT STATE',
        header.join(),
      );
      must(/^lab_web\.\d$/.test(row[1] ?? ''), row.join());
      mustMatch(
        await docker(t, 'stack', 'services', 'lab'),
        /lab_web +replicated +3\/3 .*\*:4000->80\/tcp/,
      );
      mustMatch(await docker(t, 'stack', 'ls'), /lab +1/);
    },
  },
  {
    id: 'S0-19',
    says: 'three connections reach three tasks, independently on each node',
    run: (t) => untilBalanced(t, 4000, 3),
  },
  {
    id: 'S0-17',
    says: 'stack rm removes the service, then the network',
    run: async (t) => {
      const out = await docker(t, 'stack', 'rm', 'lab');
      must(out === 'Removing service lab_web\nRemoving network lab_webnet\n', out);
    },
  },
  {
    id: 'drain',
    says: 'the tasks of a drained node are moved, and do not return by themselves',
    run: async (t) => {
      const name = await secondNode(t);
      await docker(t, 'node', 'update', '--availability', 'drain', name);
      await expectWithin('the node has no tasks', 30, async () => {
        const list = running(await tasks(t, 'simple'));
        return list.length === 3 && list.every(({ node }) => node !== name);
      });
      await docker(t, 'node', 'update', '--availability', 'active', name);
    },
  },
  {
    id: 'S3-19',
    says: 'the tasks of a node that leaves are replaced; the old ones keep their last state',
    run: async (t) => {
      await docker(t, 'service', 'scale', '-d', 'simple=6');
      const list = await untilRunning(t, 'simple', 6);
      const lost = list.filter(({ node }) => node.endsWith('3'));
      must(lost.length > 0, 'no task runs on the third node');
      const others = list.filter(({ node }) => !node.endsWith('3')).map(({ id }) => id);
      const leave = ['swarm', 'leave'];
      mustSucceed(leave, await t.docker(3, leave));
      const now = await expectWithin('six tasks run on two nodes', 40, async () => {
        const live = running(await tasks(t, 'simple'));
        return live.length === 6 && live.every(({ node }) => !node.endsWith('3')) && live;
      });
      must(
        others.every((id) => now.some((task) => task.id === id)),
        'tasks of other nodes were replaced',
      );
      const old = (await tasks(t, 'simple')).filter(({ id }) => lost.some((one) => one.id === id));
      must(
        old.every(({ desired, current }) => desired === 'Shutdown' && /^Running /.test(current)),
        JSON.stringify(old),
      );
    },
  },
  {
    id: 'node-rm',
    says: 'the node that left is Down and can be removed',
    run: async (t) => {
      const down = await expectWithin('the node is Down', 40, async () =>
        rowsOf(await docker(t, 'node', 'ls')).find((row) => row.includes('Down')),
      );
      await docker(t, 'node', 'rm', down[1] ?? '');
      must(rowsOf(await docker(t, 'node', 'ls')).length === 3, 'not exactly two nodes are left');
    },
  },
  {
    id: 'S3-02',
    says: 'the last manager leaves only with --force',
    run: async (t) => {
      const leave = ['swarm', 'leave'];
      await refused(
        t,
        1,
        /You are attempting to leave the swarm on a node that is participating as a manager/,
        ...leave,
      );
      mustSucceed(leave, await t.docker(2, leave));
      mustMatch(await docker(t, ...leave, '--force'), /Node left the swarm\./);
    },
  },
];
