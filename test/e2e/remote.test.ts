import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { quoteWords } from '../../src/base/shell-words.ts';
import { cannotRunSshd, setUpSshd } from '../cli/sshd.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { shoalArgv, TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS, must, run, start } from './support/process.ts';

const skip = skipUnless('lab', 'docker', 'curl', 'script') || cannotRunSshd;

const STACK = `
services:
  web:
    image: host
    command: [shoal, hello, '8080']
    ports: ['8080:8080']
    deploy: {replicas: 2}
  db:
    image: host
    user: root
    command: [sh, -c, 'echo row >/data/table; while echo tick; do sleep 1; done']
    volumes: ['data:/data']
    stop_grace_period: 1s
    deploy: {labels: {shoal.volumes: pinned}, placement: {constraints: [node.hostname==node2]}}
volumes: {data: {}}`;

t.test('a laptop uses a swarm', { skip, timeout: 900_000 }, async (t) => {
  const extraFlags = ['--tls-address', '0.0.0.0:2376'];
  const lab = await TestLab.up(t, { nodes: 2, managers: 1, extraFlags });
  const { socket, address } = lab.lab.node('node1');
  const laptop = await lab.addHost(t, `${address.replace(/\d+$/, '200')}/24`);
  const sshd = setUpSshd(t);
  const file = (name: string) => join(sshd.folder, name);
  const asMacos = `--import=${join(packageRoot(), 'test/cli/as-macos.mjs')}`;
  const [node = '', ...program] = shoalArgv;
  const launcher = `#!/bin/sh\nexec ${quoteWords([node, asMacos, ...program])} "$@"`;
  writeFileSync(file('local/shoal'), launcher, { mode: 0o700 });
  writeFileSync(file('compose.yml'), STACK);
  const url = `ssh://root@node${socket}`;
  const env = { PATH: sshd.PATH, HOME: sshd.folder, SHOAL_HOST: url };
  const argv = (line: string) => laptop.argv(['sh', '-ec', `cd; ${line}`]);
  const attempt = (line: string) => run(argv(line), { env, timeoutMs: 180_000 });
  const sh = async (line: string) => {
    const { code, stdout, stderr } = await attempt(line);
    if (code !== 0) throw new Error(`${line}: exit ${code}: ${stderr}${stdout}`);
    return stdout;
  };
  const background = async (line: string, pattern: RegExp) => {
    const running = start(t, argv(`exec ${line}`), { env });
    const [found] = await until(line, 3 * EVENT_TIMEOUT_MS, () => {
      if (running.child.exitCode !== null) throw new Error(running.output());
      return pattern.exec(running.output()) ?? undefined;
    });
    return { ...running, found };
  };
  const curl = "curl -fsS -m 20 --noproxy '*'";

  await t.test('it deploys and watches, with one login for each command', async (t) => {
    await sh('shoal stack deploy -c compose.yml --wait shop');
    t.equal(sshd.logins(), 1);
    t.match(await sh('shoal status'), /shop_web/);
    t.match(await sh('shoal top nodes --once'), /node2/);
    t.match((await attempt('shoal doctor')).stdout, /Examined 2 nodes/);
    t.match(await sh('shoal trace shop_web:8080 --published'), /node\d/);
    t.match(await sh('shoal report --out report.tgz'), /from 2 of 2 nodes/);
    t.equal(sshd.logins(), 6);
    t.equal(await sh("shoal __complete zsh service ps 'shop_w'"), 'words\nshop_web\n');
  });

  await t.test('streams and upgrades pass', async (t) => {
    const logs = await background('shoal service logs -f --tail 0 shop_db', /tick.*tick/s);
    await logs.stop();
    const exec = 'head -c 5000000 /dev/zero | shoal service exec -i shop_db sh -c "wc -c; exit 7"';
    t.match(await attempt(exec), { code: 7, stdout: '5000000\n' });
    t.match(await sh('script -qec "shoal service exec -t shop_db tty" /dev/null'), /\/dev\/pts/);
    const forward = await background('shoal port-forward shop_web :8080', /127.0.0.1:\d+/);
    const answers = await sh(`${curl} -Z --parallel-immediate 'http://${forward.found}/[1-30]'`);
    t.equal(answers.match(/Hello from/g)?.length, 30, 'more connections than sshd has sessions');
    await forward.stop();
    const ui = await background('shoal ui', /http:\S+/);
    t.match(await sh(`${curl} ${ui.found}`), /<html/);
    await ui.stop();
  });

  await t.test('Ctrl-C ends a capture, and not the connection below it', async (t) => {
    const line = 'setsid shoal capture --network shop_default -w mesh.pcapng';
    const capture = await background(line, /./);
    await sh(`shoal service exec shop_db ${curl} http://web:8080/`);
    await until('the answer is captured', EVENT_TIMEOUT_MS, () =>
      readFileSync(file('mesh.pcapng'), 'latin1').includes('Hello from'),
    );
    process.kill(-(capture.child.pid ?? Number.NaN), 'SIGINT');
    t.match(await capture.finished, { code: 0, stderr: /Ctrl-C stops.\nWrote \d+ packets/ });
  });

  await t.test("files are the laptop's", async (t) => {
    await sh('shoal service scale shop_db=0');
    const exported = async () => (await attempt('shoal volume export shop_data db.tar')).code === 0;
    await until('the volume is exported', EVENT_TIMEOUT_MS, exported);
    await sh('shoal service scale shop_db=1');
    t.match(await sh('shoal volume import --node node1 copy db.tar'), /1 file, .*, verified/);
    // The agent cannot see this folder.
    const hidden = 'mkdir own; unshare -m sh -ec \'mount -t tmpfs own own; cd own; eval "$0"\'';
    const steps =
      'shoal snapshot save s; shoal snapshot inspect s; shoal snapshot restore --force s';
    const restored = await sh(`${hidden} '${steps}'`);
    t.match(restored, /^Networks: .*shop_default.*^restored: /ms);
    t.match(await sh('shoal snapshot save - | shoal snapshot inspect -'), /^Swarm: /);
    t.match(await attempt('shoal snapshot inspect compose.yml'), { code: 1, stderr: /snapshot/ });
    t.match(await attempt(`shoal import --dry-run --from ${socket}`), { stderr: /the same swarm/ });
  });

  await t.test('benchmarks and game days run', async (t) => {
    await sh('shoal status --wait');
    await sh('shoal bench mesh --seconds 0.2 --bandwidth 50Mbit --html - >mesh.html');
    t.match(readFileSync(file('mesh.html'), 'utf8'), /^<!doctype html>/i);
    const step = '{fault: delay 5ms node2, for: 1s, run: shoal node ls -q >nodes}';
    writeFileSync(
      file('day.yml'),
      `name: day\nsteps: [${step}]\nexpect: [requests.success >= 50%]`,
    );
    t.match(await attempt('shoal gameday day.yml --markdown -'), {
      code: 0,
      stdout: /^# /,
      stderr: /PASSED/,
    });
    t.match(readFileSync(file('nodes'), 'utf8'), /^(\w{25}\n){2}$/);
  });

  await t.test('contexts of docker lead there, by ssh and by TLS', async (t) => {
    await sh(`shoal certificate --role admin --out tls
      docker context create ssh --docker host=${url}
      docker context create tls --docker host=tcp://${address}:2376,ca=tls/ca.pem,cert=tls/cert.pem,key=tls/key.pem
      shoal plugin install`);
    t.match(await sh('shoal --context ssh node ls'), /node2/);
    t.equal(await sh('echo a | shoal -c tls service exec -i shop_db cat'), 'a\n');
    t.match(await sh('unset SHOAL_HOST; docker --context tls shoal node ls'), /node2/);
    const tcp = `shoal -H tcp://${address}:2376 node ls`;
    t.match(await sh(`DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH=tls ${tcp}`), /node2/);
    t.match(await attempt(tcp), { code: 1, stderr: /set DOCKER_TLS_VERIFY=1/ });
    t.match(await attempt(`DOCKER_TLS_VERIFY=1 ${tcp}`), { code: 1, stderr: /shoal certificate/ });
    const isOld = /version 2[0-7]\./.test(await sh('docker --version'));
    await t.test('docker itself', { skip: isOld && 'needs docker 28' }, async (t) => {
      t.match(await sh('docker --context ssh service ls'), /shop_web/);
    });
  });

  await t.test('an ssh key has its role with both clients, until it is revoked', async (t) => {
    const keys = readFileSync(file('user.pub'), 'utf8');
    const line = await sh('shoal access ssh-key --name eye --role viewer other.pub');
    writeFileSync(file('user.pub'), keys + line);
    // The host `closed` is reached with that key.
    const limited = url.replace('@node', '@closed');
    const isOld = /version 2[0-7]\./.test(await sh('docker --version'));
    // An older docker refuses a path, which the forced command does not need.
    const docker = `docker -H ${isOld ? 'ssh://root@closed' : limited}`;
    const clients = [`shoal -H ${limited}`, docker];
    const streams = [];
    for (const client of clients) {
      t.match(await sh(`${client} service ls`), /shop_web/);
      t.match(await attempt(`${client} service rm shop_web`), { code: 1, stderr: /viewer/ });
      streams.push(await background(`${client} service logs -f --tail 1 shop_db`, /tick/));
    }
    t.match(await attempt('ssh closed id </dev/null'), { code: 0, stdout: /^$/ });
    t.equal(await sh('shoal access revoke eye'), 'eye\n');
    // The refusals of the streams' clients may follow the revocation.
    const history: { action: string }[] = JSON.parse(await sh('shoal history --json --object eye'));
    const revocation = history.find(({ action }) => action === 'remove');
    t.match(revocation, { objectKind: 'credential', by: 'root', via: 'ssh' });
    await Promise.all(streams.map(({ finished }) => finished));
    for (const client of clients)
      t.match(await attempt(`${client} service ls`), { code: 1, stderr: /is revoked/ }, client);
  });

  await t.test('a command waits for an agent that was killed', async (t) => {
    await lab.lab.stopAgent('node1', 'SIGKILL');
    t.match(await attempt('shoal doctor'), { code: 1, stderr: /^shoal: on root@node: no agent/ });
    const logins = sshd.logins();
    const waiting = start(t, argv('exec shoal status --wait'), { env });
    await until('the login', EVENT_TIMEOUT_MS, () => sshd.logins() > logins);
    await lab.lab.startAgent('node1', { extraFlags });
    t.match(await waiting.finished, { code: 0 });
  });
});

t.test('the cost of ssh is one login for each command', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 1 });
  const { socket } = lab.lab.node('node1');
  const sshd = setUpSshd(t);
  const file = join(sshd.folder, 'compose.yml');
  const service = (_: unknown, at: number) =>
    `s${at}: {image: host, deploy: {replicas: 0}, command: [id]}`;
  writeFileSync(file, `services: {${Array.from({ length: 10 }, service).join(', ')}}`);
  const rounds = 5;
  const measure = async (argv: readonly string[]) => {
    const times: number[] = [];
    while (times.length < rounds) {
      const startMs = performance.now();
      await must(argv, { env: { PATH: sshd.PATH } });
      times.push(Math.round(performance.now() - startMs));
    }
    return times.sort((a, b) => a - b)[rounds >> 1];
  };
  t.comment(`ssh node true: ${await measure(['ssh', 'node', 'true'])} ms`);
  for (const words of [['status'], ['stack', 'deploy', '--detach', '-c', file, 'ten']]) {
    const logins = sshd.logins();
    const local = await measure([...shoalArgv, '-H', `unix://${socket}`, ...words]);
    const remote = await measure([...shoalArgv, '-H', `ssh://node${socket}`, ...words]);
    t.comment(`${words[0]}: ${local} ms on the node, ${remote} ms over ssh`);
    t.equal(sshd.logins() - logins, rounds);
  }
});
