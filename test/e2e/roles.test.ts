import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { quoteWords } from '../../src/base/shell-words.ts';
import { cannotRunSshd, setUpSshd } from '../cli/sshd.ts';
import { CADDY_IMAGE, importCaddyImage } from '../support/caddy.ts';
import { dockerAt, TestEngine } from '../support/engine.ts';
import { importTestImage, TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { shoalArgv, TestLab } from './support/lab.ts';
import { run } from './support/process.ts';

const skip = skipUnless('engine', 'caddy', 'curl') || cannotRunSshd;

const readme = readFileSync(join(packageRoot(), 'README.md'), 'utf8');
/** The lab has no issuer of certificates. */
const README_FILE = (readme.split('```yaml\n')[1]?.split('```')[0] ?? '')
  .replace('replicas: 3', 'replicas: 1, update_config: {monitor: 1ms}')
  .replace('labels: {', 'labels: {shoal.http.certificate: none, ');

const dockerfile = (page: string) => `FROM ${TEST_IMAGE}
STOPSIGNAL SIGKILL
CMD ["sh", "-c", "echo ${page} >/index.html; exec httpd -f -p 80 -h /"]`;

const plainFile = (image: string, volume: string) => `version: '3.8'
services:
  db: {image: '${image}', volumes: ['${volume}:/data'], ports: ['8080:80']}
volumes: {db_data: {}}`;

t.test(
  "a deployer's key deploys its stack, and no other",
  { skip, timeout: 900_000 },
  async (t) => {
    const builder = await TestEngine.up(t);
    const lab = await TestLab.up(t, { nodes: 1, engine: 'docker', machineEngine: 'none' });
    const engine = lab.lab.engine('node1');
    importTestImage([engine.socket]);
    importCaddyImage([engine.socket]);
    const { socket, address } = lab.lab.node('node1');
    const laptop = await lab.addHost(t, `${address.replace(/\d+$/, '200')}/24`);
    const sshd = setUpSshd(t);
    const file = (name: string) => join(sshd.folder, name);
    writeFileSync(file('local/shoal'), `#!/bin/sh\nexec ${quoteWords(shoalArgv)} "$@"`, {
      mode: 0o700,
    });
    writeFileSync(file('compose.yml'), README_FILE);
    const env = { PATH: sshd.PATH, HOME: sshd.folder, SHOAL_BUILDER: `unix://${builder.socket}` };
    const attempt = (line: string) =>
      run(laptop.argv(['sh', '-ec', `cd; ${line}`]), { env, timeoutMs: 300_000 });
    const sh = async (line: string) => {
      const { code, stdout, stderr } = await attempt(line);
      if (code !== 0) throw new Error(`${line}: exit ${code}: ${stderr}${stdout}`);
      return stdout;
    };
    const expectRefusal = async (line: string, pattern: RegExp) => {
      const { code, stdout, stderr } = await attempt(line);
      t.match(
        { hasFailed: code !== 0, output: stdout + stderr },
        { hasFailed: true, output: pattern },
        line,
      );
    };
    // The host `closed` is reached with the key `other`.
    const [admin, shoal, docker] = [
      `shoal -H unix://${socket}`,
      'shoal -H ssh://root@closed',
      'docker -H ssh://root@closed',
    ];
    await sh(`${admin} swarm update --label-add shoal.http.image=${CADDY_IMAGE}`);
    const line = await sh(
      `${admin} access ssh-key --name ci --role deployer --stack shop other.pub`,
    );
    appendFileSync(file('user.pub'), line);
    const deploy = (page: string) => {
      writeFileSync(file('Dockerfile'), dockerfile(page));
      return sh(`${shoal} stack deploy --wait shop 2>&1`);
    };
    const fetchPage = () => sh(`curl -sS --noproxy '*' -H 'Host: shop.example.org' ${address}`);

    t.match(await deploy('one'), /shop\.example\.org: served/, 'the leader has created the proxy');
    await deploy('two');
    t.equal(await fetchPage(), 'two\n');
    t.match(await sh(`${shoal} stack history shop`), /\bci\b/);
    await sh(`${shoal} stack rollback --wait shop`);
    t.equal(await fetchPage(), 'one\n');
    await expectRefusal(
      `${shoal} stack deploy blog`,
      /already routed|role deployer of shop may not/,
    );

    const template = '{{.Spec.TaskTemplate.ContainerSpec.Image}}';
    const image = (await sh(`${admin} service inspect -f '${template}' shop_web`)).trim();
    const deployPlain = `${docker} stack deploy --resolve-image never -c plain.yml`;
    writeFileSync(file('plain.yml'), plainFile(image, '/'));
    await expectRefusal(
      `${deployPlain} shop`,
      /task\.container\.mounts: this needs the grant bind=\//,
    );
    writeFileSync(file('plain.yml'), plainFile(image, 'db_data'));
    await expectRefusal(`${deployPlain} blog`, /deployer of shop may not use the stack blog/);
    await expectRefusal(`${shoal} stack deploy -c plain.yml blog`, /deployer of shop may not/);
    await sh(`${deployPlain} shop`);
    await sh(`${docker} service scale shop_db=1`);
    await sh(`${docker} secret create -l com.docker.stack.namespace=shop shop_key Dockerfile`);
    await expectRefusal(`${docker} service rm shoal-http`, /needs the role admin/);

    await sh(`${docker} stack rm shop`);
    await until('the task has released its volume', 120_000, () => {
      return dockerAt(engine, 'ps', '-aq', '-f', 'volume=shop_db_data').trim() === '';
    });
    dockerAt(
      engine,
      'volume',
      'create',
      '--label',
      'com.docker.stack.namespace=shop_x',
      'shop_x_db',
    );
    await expectRefusal(
      `${shoal} volume export shop_x_db x.tar`,
      /needs the grant volume=shop_x_db/,
    );
    await sh(`${shoal} volume export shop_db_data db.tar; ${shoal} volume import shop_copy db.tar`);
    await sh(`${shoal} volume rm shop_copy`);
    await deploy('one');
    await sh(`${shoal} stack rm shop`);
    t.notMatch(await sh(`${admin} service ls`), /shop|blog/);
  },
);
