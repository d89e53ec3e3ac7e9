import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { quoteWords } from '../../src/base/shell-words.js';
import { CADDY_IMAGE, importCaddyImage, whyNoCaddy } from '../support/caddy.js';
import { Dockerd, TEST_IMAGE, whyNoDockerd } from '../support/dockerd.js';
import { Pebble, whyNoPebble } from '../support/pebble.js';
import { scratch } from './support/lab.js';
import { cannotRunSshHosts, LAPTOP_ADDRESS, SshHosts } from './support/ssh-hosts.js';

const skip = cannotRunSshHosts || whyNoDockerd() || whyNoPebble() || whyNoCaddy() || false;

const HOST = 'shop.example.org';
const COMPOSE = `
services:
  web:
    build: .
    deploy:
      replicas: 3
      labels:
        shoal.http.host: ${HOST}
`;
const DOCKERFILE = `FROM ${TEST_IMAGE}
COPY index.html /www/
STOPSIGNAL SIGKILL
CMD ["httpd", "-f", "-h", "/www"]
`;

t.test('three commands lead from empty hosts to HTTPS', { skip, timeout: 900_000 }, async (t) => {
  const site = await SshHosts.boot(t);
  const hosts = await Promise.all(
    ['a', 'b', 'c'].map((name) => site.add(name, { hasEngine: true })),
  );
  const builder = await Dockerd.raise(['--bridge=none', '--iptables=false', '-s', 'vfs']);
  t.teardown(() => builder.remove());
  await site.laptop.sh(`ln -s ${builder.socket} /run/docker.sock`);

  // The hosts have no internet, so these stand in for Docker Hub, Let's Encrypt and the public DNS.
  importCaddyImage(hosts.map(({ system }) => `/proc/${system.pid}/root/run/docker.sock`));
  const enter = ['nsenter', `--target=${site.laptop.pid}`, '--net'];
  const netns = { argv: (command: readonly string[]) => [...enter, ...command] };
  const pebble = await Pebble.start(t, { netns, address: LAPTOP_ADDRESS });
  const addresses = hosts.map(({ address }) => address);
  await pebble.setAddresses(HOST, addresses);
  const standIns = [...pebble.flags, '--label-add', `shoal.http.image=${CADDY_IMAGE}`];

  const shop = scratch(t);
  const write = (name: string, text: string) => writeFileSync(join(shop, name), text);
  write('compose.yml', COMPOSE);
  write('Dockerfile', DOCKERFILE);
  write('index.html', 'first');
  const sh = async (script: string) => {
    const { code, stdout, stderr } = await site.run(`cd ${shop}; ${script}`);
    if (code !== 0) throw new Error(`${script}: exit ${code}: ${stderr}${stdout}`);
    return stdout;
  };
  const fetchAll = () =>
    Promise.all(
      addresses.map((address) =>
        sh(
          `curl -fsS -m 20 --cacert ${pebble.rootFile} --resolve ${HOST}:443:${address} https://${HOST}/`,
        ),
      ),
    );

  await sh('shoal node add root@a root@b root@c');
  await sh(`shoal swarm update ${quoteWords(standIns)}`);
  const deploy = 'shoal stack deploy --wait shop';
  await sh(deploy);

  t.strictSame(await fetchAll(), ['first', 'first', 'first'], 'each node serves the page at once');
  t.match(pebble.count(), { orders: 1, certificates: 1 });
  const listTasks = () =>
    sh(`shoal service ps shop_web -f desired-state=running --format '{{.Node}} {{.ID}}' | sort`);
  const tasks = await listTasks();
  t.match(tasks, /^a \w+\nb \w+\nc \w+\n$/, 'the image has reached each node');

  await sh(deploy);
  t.equal(await listTasks(), tasks, 'an unchanged source replaces no task');
  write('index.html', 'second');
  await sh(deploy);
  t.strictSame(await fetchAll(), ['second', 'second', 'second']);
  t.match(pebble.count(), { orders: 1 });
  await sh(`shoal status --wait`);
});
