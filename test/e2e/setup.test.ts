import t from 'tap';
import { cannotRunSshHosts, SshHosts } from './support/ssh-hosts.js';

t.test('shoal node add', { skip: cannotRunSshHosts }, async (t) => {
  const site = await SshHosts.boot(t);
  const [a, b, c] = await Promise.all([site.add('a'), site.add('b'), site.add('c')]);
  const hosts = [a, b, c];
  const onAll = (script: string) => Promise.all(hosts.map((host) => host.sh(script)));

  await t.test('all hosts are checked, and none is changed', async (t) => {
    await c.changeHostKey();
    await b.sh("echo 'admin ALL=(ALL) ALL' >/etc/sudoers.d/admin");
    const { code, stderr } = await site.run('shoal node add root@a admin@b root@c root@192.0.2.1');
    t.equal(code, 1);
    t.match(
      stderr,
      /^error: admin@b cannot run commands as root \(sudo: a password is required\)/m,
    );
    t.match(stderr, /^error: the host key of root@c has changed/m);
    t.match(stderr, /^error: root@192.0.2.1 is the same host as root@a: name it once$/m);
    t.match(stderr, /\nshoal: 3 problems: no host was changed\n$/);
    t.strictSame(await onAll('ls /opt /usr/local/bin | grep shoal || true'), ['', '', '']);
  });

  // Each host has a private address that leads nowhere, as behind a hypervisor's NAT.
  await onAll('ip link add nat up type veth peer name out; ip link set out up');
  await onAll('ip address add 10.0.2.15/24 dev nat');
  await b.sh(`echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin
    if [ -e /usr/bin/fish ]; then usermod -s /usr/bin/fish admin; fi
    mkdir -p /etc/fish; echo 'printf Welcome' | tee /etc/fish/config.fish >/home/admin/.bashrc`);
  await site.laptop.sh(`sed -i '/^c,/d' /run/.ssh/known_hosts
    printf 'Host third\\nHostName ${c.address6}\\nUser root\\n' >/run/.ssh/config`);
  const add = 'shoal node add --accept-new-host-keys root@a admin@b third';

  await t.test('three empty hosts become three managers', async (t) => {
    const { code, stdout, stderr } = await site.run(add);
    t.equal(code, 0, stderr);
    t.match(stderr, /^ {2}admin@b +b +192\.0\.2\.2 +manager +empty$/m);
    t.match(stdout, /Examined 3 nodes and 6 paths: 0 failures/);
    t.match(stdout, /\nexport SHOAL_HOST=ssh:\/\/root@a\n$/);
    const format =
      '{{.Status.Addr}} {{.ManagerStatus.Reachability}} {{index .Spec.Labels "shoal.ssh"}}';
    t.strictSame(
      await site.laptop.sh(`shoal -H ssh://admin@b node inspect -f '${format}' a b c`),
      '192.0.2.1 reachable root@a\n192.0.2.2 reachable admin@b\n192.0.2.3 reachable third',
    );
    const log = await b.sh('journalctl --sync; journalctl -t sudo -o cat');
    t.match(log, /COMMAND=/);
    t.notMatch(log, /SWMTKN/, 'no argument list had a token');
  });

  await t.test('a repetition changes nothing', async (t) => {
    const listAgents = () => onAll('systemctl show -p MainPID shoal; ls -A /opt/shoal-releases');
    const before = await listAgents();
    const { code, stdout, stderr } = await site.run(add);
    t.equal(code, 0, stderr);
    t.notMatch(stderr, /Uploading|installed|joined|created/);
    t.match(stdout, /The swarm has 3 nodes and 3 managers/);
    t.strictSame(await listAgents(), before);
  });
});
