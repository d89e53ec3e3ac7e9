import { cpSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { TaskJson } from '../../src/cli/client/docker-json.ts';
import { endTasks } from '../../src/lab/agent.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, shoalArgv } from './support/lab.ts';
import { run } from './support/process.ts';
import { Topology } from './support/topology.ts';

const SITE = ['e1', 'e2'];
const WAIT_MS = 90_000;

t.test(
  'a site runs by itself',
  { skip: skipUnless('lab', 'docker', 'curl', 'nft', 'busybox') },
  async (t) => {
    const lab = await Topology.build(t, { nodes: ['m'], sites: { router: { nodes: SITE } } });
    const docker = (line: string) => lab.dockerMust('m', ...line.split(' '));
    const addLan = (node: string, n: number) =>
      lab.ip(node, `link add lan${n} up type bridge`, `address add 10.${n}.0.200/24 dev lan${n}`);
    const untilIngress = (subnet: string) =>
      until(`ingress has ${subnet}`, WAIT_MS, async () =>
        JSON.stringify(await lab.call('m', 'GET', '/networks/ingress')).includes(subnet),
      );
    const tasks = async () => (await lab.call('m', 'GET', '/tasks')) as TaskJson[];
    const untilServed = async (nodes: readonly string[]) => {
      for (const node of nodes) {
        const curl = lab.argvOn(node, ['curl', '-sm2', '--noproxy', '*', '127.0.0.1:8080/word']);
        await until(
          `${node} serves the secret`,
          WAIT_MS,
          async () => (await run(curl)).stdout === 's3cret',
        );
      }
    };
    const untilRunning = () =>
      until('exactly the wanted tasks exist', WAIT_MS, async () => {
        const all = await tasks();
        const areWell = all.every(
          ({ DesiredState, Status }) =>
            DesiredState === 'running' && Status.State === 'running' && !Status.Err,
        );
        return areWell && all.length === 3 && all.map(({ ID }) => ID);
      });

    await t.test('subnets avoid the LANs of the first node, and of later ones', async (t) => {
      await Promise.all([addLan('m', 0), addLan('e2', 72)]);
      await lab.startAgents();
      await lab.init();
      await untilIngress('10.72.0.0/24');
      await Promise.all(SITE.map((node) => lab.join(node, { AdvertiseAddr: 'eth0' })));
      await untilIngress('10.73.0.0/24');
      await lab.createNetwork('mesh');
      t.match(await lab.network('e1', 'mesh'), { subnets: ['10.73.1.0/24'] });
      t.match(await lab.shoal('m', 'network', 'create', '--subnet=10.72.0.0/24', 'twin'), {
        code: 0,
        stderr: /overlaps the route 10.72.0.0\/24 of node e2, .* another --subnet/,
      });
    });

    await lab.dockerWith('s3cret', 'm', 'secret', 'create', 'word', '-');
    const create = 'service create -d --network=mesh --constraint=node.role==worker';
    await docker(
      `${create} --name=vault --secret=word -p8080:80 host busybox httpd -f -h /run/secrets`,
    );
    await docker(`${create} --name=client --mode=global host sleep 1000`);
    const ids = await untilRunning();
    await untilServed(['m', ...SITE]);

    await t.test('an agent with a cloned disk refuses to start', async (t) => {
      const copy = scratch(t);
      for (const name of ['identity', 'agent.json', 'checked-boot', 'assignments.json'])
        cpSync(join(lab.lab.node('e1').dataDir, name), join(copy, name), { recursive: true });
      const flags = [`--data-dir=${copy}`, `--socket=${copy}/sock`, '--engine-socket=none'];
      t.match(await run(lab.argvOn('router', [...shoalArgv, 'agent', ...flags])), {
        code: 2,
        stderr: /is already running at 172.20.1.1, .* to give it a new identity/,
      });
      // The hardware is the same, so nothing proves that the copy was the one to give way.
      const findWarning = async () =>
        /two hosts have the identity of node e1/.test(
          (await lab.shoal('m', 'status', '--all')).stdout,
        );
      await until('the manager reports it', WAIT_MS, findWarning);
    });

    await t.test('tasks return after a power failure without a manager', async (t) => {
      await lab.drop('router', 'forward', 'iifname wan', 'oifname wan');
      // For the last test; the node takes a while to notice.
      await addLan('m', 73);
      await Promise.all(
        SITE.map(async (node) => {
          await lab.lab.stopAgent(node, 'SIGKILL');
          await endTasks(lab.lab.node(node).dataDir);
          await lab.lab.startAgent(node);
        }),
      );
      await untilServed(SITE);
      for (const node of SITE)
        await until(`name and VIP work on ${node}`, WAIT_MS, async () => {
          const id = await lab.dockerMust(node, 'ps', '-qf', 'name=client');
          return (
            (await lab.docker(node, 'exec', id, 'curl', '-sm2', 'vault/word')).stdout === 's3cret'
          );
        });
      await until('the site is down', WAIT_MS, async () =>
        (await tasks()).every(({ ID, Status }) => !ids.includes(ID) || Status.Err),
      );
      t.match((await lab.shoal('m', 'service', 'ls')).stderr, /vault: node e\d is down/);
    });

    await t.test('they are kept when the link returns', async (t) => {
      await lab.allow('router');
      t.strictSame(await untilRunning(), ids);
    });

    await t.test('an ingress network in use moves on request', async (t) => {
      await until('the overlap is named, and the host has left the network', WAIT_MS, async () => {
        const link = await run(lab.argvOn('m', ['ip', 'link', 'show', 'shoal-ingress']));
        const warning = /WARNING: network ingress .* 10.73.0.0\/24 of node m, .*move-ingress/;
        return link.code !== 0 && warning.test((await lab.docker('m', 'info')).stderr);
      });
      t.match(await lab.shoal('m', 'network', 'move-ingress'), {
        code: 0,
        stdout: /10.74.0.0\/24/,
      });
      await untilRunning();
      await untilServed(['m', ...SITE]);
    });
  },
);
