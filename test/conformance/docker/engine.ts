import { join } from 'node:path';
import { API_VERSION } from '../../../src/api/index.ts';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { TEST_IMAGE as IMAGE } from '../../support/image.ts';
import { type Tool, whyMissing } from '../../support/require-tools.ts';
import type { EngineTarget } from './engine-target.ts';
import {
  expectWithin,
  must,
  mustMatch,
  mustRefuse,
  mustSucceed,
  oneLine,
  type Statement,
} from './expect.ts';

interface State {
  events?: () => string;
}

const CLIENTS = join(packageRoot(), 'test/conformance/docker/clients');
const DOCKER_PY: Tool = '/usr/lib/python3/dist-packages/docker';
const STACK = `
version: "3.8"
services:
  web:
    image: ${IMAGE}
    command: httpd -f -h /etc
    ports: ["8080:80"]
    stop_grace_period: 0s
    deploy: { restart_policy: { delay: 1s } }
`;

const tasksOf = (t: EngineTarget) =>
  t.docker('service ps --no-trunc s_web --format', '{{.CurrentState}} {{.Error}}');
const containersOf = (t: EngineTarget) => t.docker('ps -q --filter name=s_web');

async function mustServe(t: EngineTarget, replicas: number): Promise<void> {
  await expectWithin(`${replicas} tasks serve the published port`, 60, async () => {
    const tasks = await tasksOf(t);
    must(tasks.match(/^Running/gm)?.length === replicas, oneLine(tasks));
    must(
      (await containersOf(t)).match(/\w+/g)?.length === replicas,
      'containers differ from tasks',
    );
    mustMatch((await t.run(['curl', '-sm2', 'http://127.0.0.1:8080/passwd'])).stdout, /^root/);
    return true;
  });
  const tasks = await tasksOf(t);
  must(!tasks.includes('Rejected'), `a task was rejected: ${oneLine(tasks)}`);
}

async function mustAnswerWithoutEngine(t: EngineTarget): Promise<void> {
  mustMatch(
    await t.docker('info -f {{.Swarm.LocalNodeState}}{{.Warnings}}'),
    /^active.*engine does not respond/,
  );
  for (const command of ['version', 'network ls', 'node ls', 'service ls']) await t.docker(command);
  const deploy = 'stack deploy --resolve-image never -c - s'.split(' ');
  mustSucceed(deploy, await t.run(['docker', ...deploy], STACK));
}

const mustWait = (t: EngineTarget) =>
  expectWithin('a task waits for an engine', 20, async () => {
    mustMatch(await tasksOf(t), /^Pending.*no container engine/m);
    return true;
  });

async function mustShowEvent(t: EngineTarget, { events }: State, name: string): Promise<void> {
  await t.docker(`run --rm --name ${name} ${IMAGE} true`);
  const event = new RegExp(`container die .*name=${name}`);
  await expectWithin('docker events shows a container', 10, async () =>
    event.test(events?.() ?? ''),
  );
}

async function mustPass(t: EngineTarget, ...argv: string[]): Promise<void> {
  await t.engine.start();
  const { code, stdout, stderr } = await t.run(argv);
  must(
    code === 0,
    `exit ${code}: ${`${stdout}${stderr}`.slice(-1_500).replaceAll(/[\s*]+/g, ' ')}`,
  );
}

/** @param newerDockerd The program to upgrade to. */
export const engineStatements = (
  newerDockerd: string | undefined,
): readonly Statement<EngineTarget, State>[] => [
  {
    id: 'engine-absent',
    says: 'before the engine runs, the swarm answers and tasks wait with a reason',
    async run(t, state) {
      state.events = t.events();
      await mustAnswerWithoutEngine(t);
      await mustWait(t);
    },
  },
  {
    id: 'engine-start',
    says: 'an engine that starts later runs the waiting tasks',
    async run(t, state) {
      await t.engine.start();
      await mustServe(t, 1);
      await mustShowEvent(t, state, 'started');
      const create = ['network', 'create', 's_default'];
      mustRefuse(create, await t.run(['docker', ...create]), /already exists/);
    },
  },
  {
    id: 'engine-restart',
    says: 'tasks, containers with a restart policy and events resume after a restart of the engine',
    async run(t, state) {
      await t.docker('network create -d overlay --attachable mesh');
      await t.docker(
        `run -d --name kept --restart always --stop-timeout 0 --network mesh ${IMAGE}`,
      );
      await t.engine.stop();
      await mustAnswerWithoutEngine(t);
      await t.docker('service scale -d s_web=2');
      await t.engine.start({ flags: ['--live-restore'] });
      await mustServe(t, 2);
      await mustShowEvent(t, state, 'restarted');
      await expectWithin('the container is on its overlay again', 20, () =>
        t.docker('exec kept ping -c1 -W1 kept'),
      );
      await t.docker('rm -f kept');
    },
  },
  {
    id: 'engine-live-restore',
    says: 'with live restore, tasks serve while the engine restarts, and none is replaced',
    async run(t) {
      const before = await containersOf(t);
      await t.engine.stop();
      const served = await t.run(['curl', '-sm5', 'http://127.0.0.1:8080/passwd']);
      await t.engine.start({ flags: ['--live-restore'] });
      mustMatch(served.stdout, /^root/);
      await t.docker('service scale -d s_web=3');
      await mustServe(t, 3);
      must((await containersOf(t)).endsWith(before), 'a container was replaced');
    },
  },
  {
    id: 'engine-upgrade',
    says: 'tasks start on an upgraded engine that refuses the previous API version',
    skip: newerDockerd === undefined ? 'no engine to upgrade to: pass --newer-dockerd' : undefined,
    async run(t, state) {
      const version = () => t.docker('version -f {{.Server.APIVersion}}/{{.Server.MinAPIVersion}}');
      await t.engine.stop();
      // The minimum of Docker 29.0; configurable since Docker 25.
      await t.engine.start({ program: newerDockerd, env: { DOCKER_MIN_API_VERSION: '1.44' } });
      await expectWithin(
        'the agent offers the new versions',
        20,
        async () => (await version()) === `${API_VERSION}/1.44`,
      );
      await t.docker('service scale -d s_web=4');
      await mustServe(t, 4);
      await mustShowEvent(t, state, 'upgraded');
    },
  },
  {
    id: 'docker-py',
    says: 'the Docker SDK for Python manages services, networks, configs, secrets and nodes',
    skip: whyMissing([DOCKER_PY]),
    run: (t) => mustPass(t, '/usr/bin/python3', join(CLIENTS, 'sdk.py'), IMAGE),
  },
  {
    id: 'ansible',
    says: "Ansible's modules create and update objects, and a second run changes nothing",
    skip: whyMissing([DOCKER_PY, 'ansible-playbook']),
    run: (t) =>
      mustPass(
        t,
        'ansible-playbook',
        '-i',
        'localhost,',
        '-e',
        `image=${IMAGE}`,
        join(CLIENTS, 'playbook.yml'),
      ),
  },
];
