import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, TestLab } from './support/lab.ts';
import { createVolumeUser } from './support/volumes.ts';

const skip = skipUnless('lab', 'tar', 'docker');

t.test(
  'a replica stays with its volume, and moves with it',
  { skip, timeout: 240_000 },
  async (t) => {
    const lab = await TestLab.up(t, { nodes: 2 });
    const { attempt, shoal, untilRuns, untilWaits, untilStopped, listTasks } =
      createVolumeUser(lab);
    const dir = scratch(t);
    const deploy = (settings: string) => {
      const file = join(dir, 'compose.yaml');
      writeFileSync(
        file,
        `
services:
  db:
    image: host
    command: [sh, -c, 'echo $$NODE >> /mnt/starts; exec sleep 1000']
    environment: { NODE: '{{.Node.Hostname}}' }
    volumes: ['data:/mnt']
    deploy: { ${settings} }
volumes: { data: {} }`,
      );
      return shoal(`stack deploy --detach -c ${file} shop`);
    };
    const untilStarts = (node: string, expected: string) =>
      until(`the volume on ${node} has ${expected}`, 60_000, () => {
        const path = join(lab.lab.node(node).dataDir, 'host/volumes/shop_data/_data/starts');
        return (
          readFileSync(path, { encoding: 'utf8', flag: 'a+' }).split('\n').join(' ') === expected
        );
      });

    // The first deployment can only go to node2.
    await shoal('node update --availability pause node1');
    t.notMatch(await deploy(''), /warning/i);
    t.equal(await untilRuns(), 'node2');
    await untilStarts('node2', 'node2 ');
    await shoal('stack rm shop');
    await untilStopped();

    await shoal('node update --availability active node1');
    await shoal('node update --availability drain node2');
    await deploy('');
    await untilWaits('waits for its data on node node2, which is drained');
    t.match(await shoal('volume ls'), /^shop_data +node2 +host +not in use +shop_db\.1$/m);

    const archive = join(dir, 'data.tar');
    await shoal(`volume export shop_db.1 ${archive}`);
    await shoal(`volume export --force shop_db ${archive}`);
    const cut = join(dir, 'cut.tar');
    const whole = readFileSync(archive);
    writeFileSync(cut, whole.subarray(0, whole.indexOf('node2\n') + 2));
    t.match(await attempt(`volume import --node node2 copy ${cut}`), {
      code: 1,
      stderr: /the archive is truncated: copy or export it again/,
    });
    t.match(await shoal(`volume import --node node2 copy ${archive}`), /1 file, .*, verified/);
    t.match(await attempt(`volume import copy ${archive}`), { code: 1, stderr: /has data: pass/ });

    await shoal('service update --detach --constraint-add node.hostname!=node1 shop_db');
    t.match(await attempt('volume move shop_db node1'), {
      code: 0,
      stdout: /verified\nPinned shop_db\.1 to node1/,
      stderr: /shop_db cannot start on node1 until you change its constraint node\.hostname!=node1/,
    });
    await shoal('service update --detach --constraint-rm node.hostname!=node1 shop_db');
    t.equal(await untilRuns(), 'node1');
    await untilStarts('node1', 'node2 node1 ');
    await untilStarts('node2', 'node2 ');
    t.match(await attempt('volume move shop_db node2'), {
      code: 1,
      stderr: /is in use by shop_db/,
    });
    t.match(await attempt('volume release -f shop_db'), {
      code: 1,
      stderr: /shop_db\.1 is running/,
    });
    t.match(await attempt('volume rm shop_data'), { code: 1, stderr: /is the data of shop_db\.1/ });
    await shoal('volume rm --node node2 shop_data copy');
    t.notMatch(await shoal('volume ls'), /node2/);

    await shoal('stack rm shop');
    await untilStopped();
    await shoal('volume rm --force shop_data');
    await shoal('node update --availability active node2');
    const writeFile = (...names: string[]) => {
      const service = {
        image: 'host',
        command: ['sleep', '1000'],
        volumes: ['data:/mnt'],
        deploy: { labels: ['shoal.volumes=pinned'] },
      };
      const services = Object.fromEntries(names.map((name) => [name, service]));
      const file = join(dir, 'shared.yaml');
      writeFileSync(file, JSON.stringify({ version: '3.9', services, volumes: { data: {} } }));
      return `stack deploy --detach --resolve-image never -c ${file} shop`;
    };
    const untilSharing = (count: number) =>
      until(`${count} tasks run on one node`, 60_000, async () => {
        const running = (await listTasks()).filter(({ Status }) => Status.State === 'running');
        return running.length === count && new Set(running.map(({ NodeID }) => NodeID)).size === 1;
      });
    t.match(await shoal(writeFile('db', 'web')), /volume shop_data on node1 was deleted/);
    await untilSharing(2);
    await lab.dockerMust('node1', ...writeFile('db', 'web', 'worker').split(' '));
    await untilSharing(3);
    await lab.dockerMust('node1', ...writeFile('renamed', 'web', 'worker').split(' '));
    await untilWaits('is also written by task shop_db.1');
    t.notMatch(await shoal(writeFile('db', 'renamed', 'web', 'worker')), /waits/);
    await untilSharing(4);
  },
);
