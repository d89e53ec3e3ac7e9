import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { shared, TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS, start } from './support/process.ts';
import { checkRuleChanges } from './support/rule-changes.ts';

const CONVERGED_MS_MAX = 90_000;

/** Counts each request in Redis, on one lasting connection as a pool would. */
const APPLICATION = `
import http.server, socket
redis = None
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        global redis
        redis = redis or socket.create_connection(('db', 6379))
        redis.send(b'INCR visits\\r\\n')
        body = redis.recv(99)
        self.send_response(200 if body.startswith(b':') else 500)
        self.end_headers()
        self.wfile.write(body)
http.server.HTTPServer(('', 8000), Handler).serve_forever()`;

const NGINX = `
daemon off; master_process off; pid PID_FILE; error_log stderr; events {}
http {
  access_log off;
  server {
    listen 80;
    resolver 127.0.0.11;
    set $api api;
    location / { proxy_pass http://$api:8000; proxy_next_upstream off; }
  }
}`;

const stackOf = (dir: string) => `
version: '3.8'
x-task: &task {image: host, user: root, stop_signal: SIGKILL}
services:
  web:
    <<: *task
    command: [/usr/sbin/nginx, -e, stderr, -c, ${dir}/nginx.conf]
    ports: ['8080:80']
    deploy: {placement: {constraints: [node.hostname==node1]}}
  api:
    <<: *task
    command: [python3, ${dir}/app.py]
    deploy: {replicas: 2}
  db:
    <<: *task
    command: [redis-server, --save, '', --protected-mode, 'no']
    deploy: {placement: {constraints: [node.hostname==node3]}}
`;

const skip = skipUnless('lab', 'ping', 'docker', 'python3', 'nginx', 'redis-server', 'curl');
const theLab = shared(() => TestLab.up(t, { nodes: 3 }));

t.test('a stack goes from open to locked without a failed request', { skip }, async (t) => {
  t.setTimeout(240_000);
  const lab = await theLab();
  const file = (name: string) => join(lab.dir, name);
  writeFileSync(file('app.py'), APPLICATION);
  writeFileSync(file('nginx.conf'), NGINX.replace('PID_FILE', file('nginx.pid')));
  writeFileSync(file('shop.yml'), stackOf(lab.dir));
  const shoal = (line: string) => lab.shoal('node1', ...line.split(' '));
  const deploy = (...names: string[]) =>
    lab.dockerMust(
      'node1',
      'stack',
      'deploy',
      ...names.flatMap((one) => ['-c', file(one)]),
      'shop',
    );
  const taskIds = () => lab.dockerMust('node1', 'stack', 'ps', '-q', 'shop');
  await deploy('shop.yml');

  const { address } = lab.lab.node('node2');
  const client = await lab.addHost(t, address.replace(/\d+$/, '200/24'));
  const curl = `curl -s -m 20 -o /dev/null -w '%{http_code}\\n' http://${address}:8080/`;
  const requests = start(t, [
    ...['ip', 'netns', 'exec', client.name, 'sh', '-c'],
    `while ${curl}; sleep 0.05; do :; done`,
  ]);
  const statuses = () => requests.output().split('\n').slice(0, -1);
  await until(
    'the stack answers',
    CONVERGED_MS_MAX,
    () => statuses().slice(-20).join('') === '200'.repeat(20),
  );
  const first = statuses().length;
  const moreRequests = () => {
    const count = statuses().length + 30;
    return until('more requests', EVENT_TIMEOUT_MS, () => statuses().length >= count);
  };
  const tasks = await taskIds();

  const suggest = async (flags: string) => {
    const { code, stdout } = await shoal(
      `policy suggest --stack shop -c ${file('shop.yml')}${flags}`,
    );
    t.equal(code, 0);
    writeFileSync(file('policy.yml'), stdout);
    await deploy('shop.yml', 'policy.yml');
    await moreRequests();
  };
  await suggest(' --audit');
  const problems = JSON.stringify(await lab.call('node1', 'GET', '/shoal/v1/problems'));
  t.notMatch(problems, /policy_/, 'the audit finds nothing');
  await suggest('');
  t.match(
    readFileSync(file('policy.yml'), 'utf8'),
    /api:.*accept: web:8000\/tcp\n.*db:.*accept: api:6379\/tcp\n.*web:.*accept: none\n/s,
  );

  t.match(await shoal('policy check web db:6379'), { code: 1, stdout: /^denied/ });
  t.match(await shoal('trace shop_api:8000 --as web'), { code: 0 });
  const { stdout } = await shoal('trace shop_db:6379 --as web');
  t.match(stdout, /FAILED +policy +denied/);
  t.notMatch(stdout, /succeeded/, 'nginx does not reach the database');
  await moreRequests();
  t.strictSame(new Set(statuses().slice(first)), new Set(['200']));
  t.equal(await taskIds(), tasks, 'no task was replaced');
});

t.test('a changed rule holds on all nodes', { skip, timeout: 300_000 }, async (t) => {
  await checkRuleChanges(t, await theLab());
});
