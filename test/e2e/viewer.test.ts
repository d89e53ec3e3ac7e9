import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { AGENT_RULES, ENGINE_RULES, type RouteRule } from '../../src/api/core/route-table.ts';
import { VIEWS } from '../../src/health/page/core/page.ts';
import { NAMESPACE_LABEL } from '../../src/model/service-model.ts';
import { TestEngine } from '../support/engine.ts';
import { TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { succeeded } from './support/assertions.ts';
import { scratch, shoalArgv, TestLab } from './support/lab.ts';
import { run } from './support/process.ts';

const MARKER = 'planted';
const skip = skipUnless('engine', 'curl');

t.test('roles on nodes with an engine and without', { skip, timeout: 400_000 }, async (t) => {
  const engine = await TestEngine.up(t);
  const lab = await TestLab.up(t, { nodes: 2, managers: 2 }, (index) => [
    ...['--tls-address', '127.0.0.1:2376'],
    ...['--engine-socket', index === 0 ? engine.socket : 'none'],
  ]);
  const folder = scratch(t);
  const admin = (line: string) => lab.dockerMust('node1', ...line.split(' '));
  const as = (holder: string, node: string, line: string, input?: string) => {
    const [program = '', ...words] = line.split(' ');
    const argv = [...(program === 'shoal' ? shoalArgv : [program]), ...words];
    const tls = { DOCKER_TLS_VERIFY: '1', DOCKER_CERT_PATH: join(folder, holder) };
    const env = { ...tls, DOCKER_HOST: 'tcp://127.0.0.1:2376', SHOAL_SOCKET: '', HOME: folder };
    return run(lab.lab.commandIn(node, argv), { env, input });
  };
  for (const holder of ['viewer', 'deployer --stack shop --grant host']) {
    const line = `certificate --out ${folder}/${holder.split(' ')[0]} --role ${holder}`;
    succeeded(t, await lab.shoal('node1', ...line.split(' ')));
  }

  writeFileSync(join(folder, 'data'), `${MARKER} {{env "A"}}`);
  await admin(`secret create key ${folder}/data`);
  await admin(`config create --template-driver golang settings ${folder}/data`);
  for (const [name, rest] of Object.entries({
    shop_web: `${TEST_IMAGE} sleep 1000`,
    shop_tool: '--constraint node.hostname==node2 host sleep 1000',
    shop_root: `--cap-add SYS_ADMIN ${TEST_IMAGE} sleep 1000`,
    blog_web: '--secret key --config settings host sleep 1000',
    blog_broken: '--restart-condition none host /missing',
  })) {
    const own = `--name ${name} -l ${NAMESPACE_LABEL}=${name.split('_')[0]} --stop-grace-period 1s`;
    await admin(
      `service create -d --no-resolve-image ${own} -e A=${MARKER}-{{.Task.Slot}} ${rest}`,
    );
  }
  await admin(`service update -d --no-resolve-image --env-add B=${MARKER} blog_broken`);
  await admin('swarm update --autolock=true');
  const tasks: Record<string, string> = {};
  for (const name of ['shop_web', 'shop_tool', 'shop_root', 'blog_web'])
    tasks[name] = await until(`${name} runs`, 90_000, async () => {
      const listed = await admin(
        `service ps --no-trunc --format {{.ID}}:{{.CurrentState}} ${name}`,
      );
      return /^(\w+):Running/m.exec(listed)?.[1];
    });

  await t.test('no answer to a viewer has a secret', async (t) => {
    const rules: [string, RouteRule][] = Object.entries({ ...AGENT_RULES, ...ENGINE_RULES });
    const views = [
      ...Object.keys(VIEWS),
      'services/blog_web',
      'services/blog_broken',
      'stacks/blog',
      'nodes/node1',
    ];
    const refs = [...Object.entries(tasks).flat(), 'blog_broken', 'key', 'settings'];
    const paths = rules
      .filter(([name, { role }]) => role === 'viewer' && /^GET [^*]+$/.test(name))
      .filter(([name]) => !name.endsWith('/stats'))
      .flatMap(([name, { peers }]) => [
        name,
        ...(peers ? [name.replace('v1/', 'v1/nodes/node1/')] : []),
      ])
      .map((name) => name.slice(4).replace(':stack', 'blog').replace(':number', '1'))
      .flatMap((path) =>
        path.includes(':id') ? refs.map((ref) => path.replace(':id', ref)) : path,
      )
      .map((path) => `${path}?stdout=1&all=1&since=1&until=${Math.floor(Date.now() / 1000)}`)
      .concat(views.map((view) => `/shoal/v1/ui/view?view=${view}`))
      .concat(Object.entries(tasks).map(([name, id]) => `/containers/${name}.1.${id}/json`));
    const keys = ['cacert ca', 'cert cert', 'key key'].map(
      (one) => `--${one.replace(' ', ` ${folder}/viewer/`)}.pem`,
    );
    const urls = paths.map((path) => `https://127.0.0.1:2376${path}`);
    const line = ['curl -sS --noproxy * -w \\n%{http_code}\\n', ...keys, ...urls].join(' ');
    const secrets = [MARKER, btoa(MARKER).slice(0, 8), 'SWMTKN', 'SWMKEY', 'PRIVATE KEY'];
    // The containers are on the other node.
    const all = succeeded(t, await as('viewer', 'node2', line));
    t.strictSame(
      secrets.filter((one) => all.includes(one)),
      [],
    );
    t.match(all, 'A=(hidden-by-shoal)');
    t.notMatch(all, /^(?:403|5\d\d)$/m, 'every route answers');
  });

  await t.test("a viewer's commands work", async (t) => {
    for (const [line, expected] of [
      ['shoal status --brief', /blog_broken/],
      ['shoal status --all', /featureLevel/],
      ['shoal top --json', /node2/],
      ['shoal service ls', /blog_web/],
      ['shoal service ps blog_web', /Running/],
      ['shoal stack history blog', /blog_broken/],
      ['docker inspect blog_web', /hidden-by-shoal/],
      [`docker inspect shop_web.1.${tasks['shop_web']}`, /hidden-by-shoal/],
    ] as const)
      t.match(
        await as('viewer', 'node2', line),
        { stdout: expected, stderr: /^(?!.*may not)/s },
        line,
      );
    t.match(await as('viewer', 'node2', 'shoal service logs blog_web'), { code: 0 });
  });

  await t.test('a deployer enters its own tasks on every node, and no others', async (t) => {
    for (const node of ['node1', 'node2']) {
      const exec = (name: string, rest: string, flags = '-i') =>
        as('deployer', node, `docker exec ${flags} ${name}.1.${tasks[name]} ${rest}`, 'typed');
      for (const name of ['shop_web', 'shop_tool'])
        t.match(await exec(name, 'cat'), { code: 0, stdout: 'typed' }, `${name} from ${node}`);
      t.match(await exec('shop_web', 'true', '--privileged'), { stderr: /privileged command/ });
      t.match(await exec('shop_root', 'true'), { stderr: /needs the grant cap=SYS_ADMIN/ });
      t.match(await exec('blog_web', 'true'), { stderr: /needs the role deployer of blog/ });
    }
    t.match(await as('deployer', 'node2', 'shoal service exec shop_web false'), {
      code: 1,
      stderr: /^$/,
    });
  });
});
