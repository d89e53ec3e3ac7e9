/** One small lab of a user with a single id. rootless.release.ts has subordinate ids, recovery and more faults. */
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { createUnprivilegedUser } from '../support/unprivileged.ts';
import { until } from '../support/until.ts';

const skip = skipUnless('lab', 'setpriv', 'busybox', 'curl');
const WAIT = { timeoutMs: 90_000, pollMs: 500 };

const COMPOSE = `services:
  web:
    image: host
    command: busybox httpd -f -h /run/secrets
    ports: ['8080:80']
    secrets: [word]
    deploy: {placement: {constraints: [node.hostname == node2]}}
secrets:
  word: {file: word}`;

t.test('an ordinary user runs a lab', { skip }, async (t) => {
  const user = await createUnprivilegedUser(t);
  await user.asRoot('chmod 600 /dev/net/tun');
  t.match(await user.run('shoal lab up'), { code: 1, stderr: /open \/dev\/net\/tun .*chmod 666/ });
  t.equal(await user.listLeftovers(), '', 'a missing prerequisite creates nothing');
  await user.asRoot('chmod 666 /dev/net/tun');

  const env = await user.sh('shoal lab up --nodes 2 >&2; shoal lab env');
  const sh = (script: string) => user.sh(env + script);
  await sh(`printf hello >word; cat >compose.yml <<'END'\n${COMPOSE}\nEND
    shoal stack deploy --wait app; rm word compose.yml`);
  t.equal(
    await sh('shoal service exec app_web curl -sS --retry 9 --retry-all-errors web/word'),
    'hello',
    'exec, DNS, the VIP and the secret work',
  );
  t.match(
    await sh('! shoal service exec --user 1000 app_web true 2>&1'),
    /user 1000 is not mapped.*\/etc\/subuid/,
  );

  const forward = user.start('exec shoal lab forward 8080');
  const isServed = async () =>
    (await user.run('curl -sm 2 127.0.0.1:8080/word')).stdout === 'hello';
  await until("node1's published port reaches the task on node2", WAIT, isServed);

  await sh('shoal fault add partition node1-node2 --plane all --for 10m');
  t.notOk(await isServed(), 'a fault separates the nodes');
  await sh('shoal fault rm --all');
  await until('the fault has ended', WAIT, isServed);

  await sh('shoal lab partition node2');
  t.notOk(await isServed(), 'so does a partition of the lab');

  await sh('shoal lab down');
  t.match(await forward.finished, { code: 0 });
  t.equal(await user.listLeftovers(), '');
});
