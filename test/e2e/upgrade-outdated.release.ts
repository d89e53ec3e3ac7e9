/** A swarm of the real release 0.6 is upgraded while the node with its database is off. */
import { join } from 'node:path';
import t from 'tap';
import { buildReleased, hasReleasedSource, packReleased } from '../chaos/released.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch } from './support/lab.ts';
import { cannotRunSshHosts, SshHosts } from './support/ssh-hosts.ts';

const skip =
  cannotRunSshHosts || skipUnless('lab') || (!hasReleasedSource('0.6') && 'needs the git history');
const WAIT_MS = 180_000;

t.test(
  'a node that returns on 0.6 keeps its tasks and data until it is upgraded',
  { skip, timeout: 880_000 },
  async (t) => {
    const folder = scratch(t);
    const oldPackage = packReleased(buildReleased('0.6'), folder);
    const site = await SshHosts.boot(t);
    const [a, , , till] = await Promise.all([
      site.add('a'),
      site.add('b'),
      site.add('c'),
      site.add('d'),
    ]);
    await site.laptop.sh(`tar -C ${folder} -xf ${oldPackage}
    ${join(folder, 'shoal/bin/shoal')} node add --package ${oldPackage} root@a root@b root@c admin@d`);
    await a.sh(`shoal swarm update --autolock
    shoal service create --name db --label shoal.volumes=pinned --constraint node.hostname==d \\
      --mount type=volume,source=data,target=/mnt host sh -c 'echo start >>/mnt/starts; exec sleep 3000'
    shoal service create --name unpinned --constraint node.hostname==d \\
      --mount type=volume,source=other,target=/mnt host sleep 3001
    shoal service update --constraint-rm node.hostname==d unpinned`);
    const readStarts = () => till.sh('cat /var/lib/shoal/host/volumes/data/_data/starts');
    const listProcesses = () => till.sh("pgrep -f '^sleep 300[01]'");
    const inspect = (field: string) => a.sh(`shoal node inspect -f '{{.${field}}}' d`);
    const listPlaces = () =>
      a.sh("shoal service ps -f desired-state=running --format '{{.Node}}' db unpinned");
    const upgrade = (rest: string) =>
      site.run(`SHOAL_HOST=ssh://root@a shoal node upgrade ${rest}`);
    const [id, processes] = [await inspect('ID'), await listProcesses()];
    await till.sh('systemctl stop shoal');

    await t.test('the managers restart together', async (t) => {
      t.match(await upgrade('root@b'), {
        code: 1,
        stderr: /b must be upgraded together with [ac], [ac]/,
      });
      const { code, stderr } = await upgrade('root@a root@b root@c');
      t.equal(code, 0, stderr);
      t.match(stderr, /^warning: d runs 0\.6\S+ so upgraded nodes treat it as offline/m);
      t.match(stderr, /^a, b, c: upgrading$/m);
      await a.sh('echo new | shoal config create new -');
    });

    await t.test('the node returns, and counts as offline', async (t) => {
      await till.sh('systemctl start shoal');
      await until('it is down', WAIT_MS, async () => (await inspect('Status.State')) === 'down');
      // Longer than the managers wait before they replace the tasks of a node that is down.
      await till.sh('sleep 40');
      t.equal(await inspect('Status.State'), 'down');
      t.match(await a.sh('shoal status || true'), /d runs 0\.6.*shoal node upgrade d/s);
      t.equal(await listProcesses(), processes);
      t.equal(await listPlaces(), 'd\nd', 'no replica starts on an empty volume');
      t.match(
        await till.sh('curl -s --unix-socket /run/shoal/docker.sock http://shoal/info'),
        `"NodeID":"${id}"`,
      );
    });

    await t.test(
      'the command from the status upgrades it, with one restart of its tasks',
      async (t) => {
        const { code, stderr } = await upgrade('d');
        t.equal(code, 0, stderr);
        t.match(stderr, /^ {2}d .*with one restart of its tasks$/m);
        await until(
          'the database has restarted',
          WAIT_MS,
          async () => (await readStarts()) !== 'start',
        );
        await a.sh('shoal status --wait --ignore-warnings');
        t.equal(await readStarts(), 'start\nstart');
        t.equal(await inspect('ID'), id);
        t.equal(await listPlaces(), 'd\nd');
        t.equal((await listProcesses()).split('\n').length, 2);
      },
    );
  },
);
