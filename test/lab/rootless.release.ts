/** Rootless labs beyond rootless.test.ts: subordinate ids, refusals, and recovery. */
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { createUnprivilegedUser, FIRST_SUBORDINATE_ID, USER_ID } from '../support/unprivileged.ts';
import { until } from '../support/until.ts';

const skip = skipUnless('lab', 'setpriv', 'busybox', 'curl', 'newuidmap', 'slirp4netns', 'ps');
const WAIT = { timeoutMs: 90_000, pollMs: 500 };
const RETRY = 'curl -sS -m 5 --retry 6 --retry-all-errors';

t.test('refusals name their cause and leave nothing', { skip }, async (t) => {
  const user = await createUnprivilegedUser(t);
  t.match(await user.run('shoal lab up --engine'), { code: 1, stderr: /engines needs root/ });
  t.match(await user.run('shoal lab up --nodes 0'), { code: 2, stderr: /1 to 100 nodes/ });
  t.match(await user.run('shoal lab heal'), { code: 1, stderr: /no lab in/ });
  t.match(await user.run('PATH=/mnt/bin /mnt/shoal/bin/shoal lab up'), {
    code: 1,
    stderr: /needs unshare .* util-linux/,
  });
  // Each user namespace has its own limit, so the machine's stays unchanged.
  const disabled = `unshare --map-current-user --keep-caps sh -ec '
    echo 0 >/proc/sys/user/max_user_namespaces; setpriv --inh-caps=-all shoal lab up'`;
  t.match(await user.run(disabled), { code: 1, stderr: /sysctl user.max_user_namespaces=/ });
  await user.asRoot('mount --bind /dev/null /proc/cmdline');
  t.match(await user.run('shoal lab up'), { code: 1, stderr: /parts of \/proc are masked/ });
  await user.asRoot('rm /dev/net/tun');
  t.match(await user.run('shoal lab up'), { code: 1, stderr: /modprobe tun/ });
  t.equal(await user.listLeftovers(), '');
});

t.test('subordinate ids, a long path, internet access and a reboot', { skip }, async (t) => {
  const user = await createUnprivilegedUser(t, { hasSubordinateIds: true });
  const dir = `--dir ${'long'.repeat(25)}`;
  const env = await user.sh(`shoal lab up --nodes 2 --internet ${dir} >&2; shoal lab env ${dir}`);
  const sh = (script: string) => user.sh(env + script);
  await sh(`shoal network create --attachable --opt encrypted mesh
    printf word | shoal secret create word -
    shoal service create --name hi --replicas 2 --network mesh -p 8080:8080 \\
      --secret source=word,uid=65534,mode=0400 --mount type=volume,src=data,dst=/var/tmp host shoal hello`);
  t.equal(
    await sh(`shoal service exec hi sh -ec 'id -u; cat /run/secrets/word; mkdir -p /var/tmp/a/b'`),
    '65534\nword',
  );
  t.equal(await user.asRoot("find . -name b -printf '%U'"), `${FIRST_SUBORDINATE_ID + 65_533}`);
  t.match(
    await sh(`shoal lab exec node2 -- shoal run --network mesh -- ${RETRY} hi:8080`),
    /^Hello/,
  );
  t.match(await sh('! shoal run --network mesh true 2>&1'), /shoal lab exec node1 -- shoal run/);
  t.equal(await sh(`echo in | shoal lab exec node1 -- sh -c 'cat; exit 7' || echo $?`), 'in\n7\n');
  t.match(await user.asRoot(`! shoal lab down ${dir} 2>&1`), /belongs to the user with id 54321/);

  await user.asRoot('ip address add 192.0.2.1/32 dev lo');
  const outside = user.start('exec busybox httpd -f -p 192.0.2.1:8000 -h /mnt/shoal');
  t.match(await sh(`shoal service exec hi ${RETRY} 192.0.2.1:8000/package.json`), /"name"/);

  await sh(
    'shoal lab partition node2; shoal lab heal; shoal lab kill node2; shoal lab start node2',
  );
  const request = `shoal lab exec node1 -- ${RETRY} 10.213.0.12:8080`;
  t.match(await sh(request), /^Hello/);

  // The PID namespace is this test's own.
  const reboot = () => user.asRoot(`kill -9 $(ps -o pid= -u ${USER_ID}) || true; rm -r /tmp/*`);
  await reboot();
  await outside.finished;
  t.match(await sh('shoal lab status'), /node1 +gone/);
  t.match(await sh(`shoal lab up >&2; ${request}`), /^Hello/, 'the lab resumes');
  await reboot();
  await sh('shoal lab down');
  t.equal(await user.listLeftovers(), '', 'files of subordinate ids are deleted too');
});

t.test('faults between services and replicas', { skip }, async (t) => {
  const user = await createUnprivilegedUser(t);
  const env = await user.sh('shoal lab up --nodes 2 >&2; shoal lab env');
  const sh = (script: string) => user.sh(env + script);
  await sh(`shoal network create mesh
    shoal service create --name db --replicas 2 --network mesh host busybox httpd -f
    shoal service create --name web --network mesh host sleep 3600`);
  // curl exits with 28 after a timeout, and with 7 if the connection is refused.
  const probe = (hosts: string) =>
    sh(
      `shoal service exec web sh -c 'for h in ${hosts}; do curl -so /dev/null -m 3 $h; printf "$? "; done'`,
    );
  const untilHealed = () =>
    until('web reaches db', WAIT, async () => (await probe('db.1 db.2 db')) === '0 0 0 ');
  await untilHealed();
  for (const [fault, hosts, codes] of [
    ['partition service:web-service:db', 'db.1 db', '28 28 '],
    ['partition task:db.2', 'db.1 db.2', '0 28 '],
    ['delay 50ms service:db:80', 'db.1 db', '0 0 '],
    ['reset service:web-service:db', 'db.1 db.2', '7 7 '],
    ['pause task:db.1', 'db.1 db.2', '28 0 '],
  ] as const) {
    await sh(`shoal fault add ${fault} --for 5m`);
    t.equal(await probe(hosts), codes, fault);
    t.match(await sh('shoal fault ls --json; shoal fault rm --all'), /"count": ?[1-9]/);
    await untilHealed();
  }
  await sh(`shoal fault add partition service:web-service:db --for 10m
    kill -9 $(ps -o pid=,args= -u ${USER_ID} | awk '$3 ~ /fault-injector.js$/ { print $1 }')`);
  await untilHealed();
  await sh('shoal lab down');
  t.equal(await user.listLeftovers(), '');
});

t.test('a damaged or interrupted lab is removed', { skip }, async (t) => {
  const user = await createUnprivilegedUser(t, { hasSubordinateIds: true });
  t.match(
    await user.run('setpriv --no-new-privs shoal lab up --nodes 1 --dir a'),
    { code: 0, stderr: /no subordinate ids.*newuidmap/ },
    'a single id is used if newuidmap fails',
  );
  t.equal(
    await user.sh(`shoal lab up --dir b >&2 & until [ -e b/node1 ]; do sleep 0.1; done
      kill $!; wait $! || echo $?; ls`),
    '143\na\n',
  );
  await user.sh(`kill $(ps -o pid=,comm= -u ${USER_ID} | sed -n 's/ sleep$//p')`);
  t.match(await user.sh('shoal lab status --dir a'), /node1 +ready/, 'it survives its holder');
  await user.sh('rm -r a; shoal lab down --dir a');
  await until('nothing is left', WAIT, async () => (await user.listLeftovers()) === '');
});

const PROJECT = {
  'compose.yml': `services:
  db: {image: host, command: busybox httpd -f, read_only: true}
  web: {image: host, command: sleep 3600, tty: true}`,
  'scenario.yml': `compose: compose.yml
nodes: 2
steps:
  - fault: partition service:web-service:db
    until: checked
    checks: [{in: web, run: curl -sm 2 db, must: fail}]
  - checks: [{in: web, run: curl -sm 2 db, within: 60s}]`,
  'api.mjs': `import { startLab } from 'shoal/lab';
const lab = await startLab({ nodes: 2 });
await lab.deploy('compose.yml');
const probe = async (curl) => (await lab.exec('task:web.1', curl + ' -o /dev/null db.1; echo $?')).stdout;
await lab.inject('partition task:db.1');
process.stdout.write(await probe('curl -m 2'));
await lab.heal();
process.stdout.write(await probe('${RETRY}'));
await lab.dispose();`,
};

t.test('temporary labs of a game day and of shoal/lab', { skip }, async (t) => {
  const user = await createUnprivilegedUser(t);
  await user.sh('mkdir -p project/node_modules; ln -s /mnt/shoal project/node_modules');
  for (const [name, text] of Object.entries(PROJECT))
    await user.sh(`cat >project/${name} <<'END'\n${text}\nEND`);
  await t.resolves(user.sh('cd project; shoal gameday scenario.yml 2>&1'));
  t.equal(await user.sh('cd project; node api.mjs; rm -r ~/project'), '28\n0\n');
  await until('nothing is left', WAIT, async () => (await user.listLeftovers()) === '');
});

t.test('the portable driver', { skip }, async (t) => {
  const user = await createUnprivilegedUser(t);
  const output =
    await user.sh(`shoal lab up --nodes 1 --driver portable >&2; eval "$(shoal lab env)"
    printf word | shoal secret create word - >&2
    shoal service create --name web --secret word -p 8080:80 host busybox httpd -f -h /run/secrets >&2
    shoal service exec web id -u
    shoal lab exec node1 -- ${RETRY} 10.213.0.11:8080/word
    shoal lab down`);
  t.equal(output, '0\nword');
});
