/**
 * The .deb under a real systemd. Variables select other circumstances than CI's:
 *
 *   SHOAL_TEST_IMAGE     a root file system of debootstrap, instead of this machine's
 *   SHOAL_TEST_OLD_DEB   a package of an earlier release, which is installed first
 */

import { copyFileSync, existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { recordFigure } from '../support/figures.ts';
import { importImage } from '../support/image.ts';
import { findPortableNode } from '../support/portable-node.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch } from './support/lab.ts';
import { must } from './support/process.ts';
import { cannotBootSystemd, SystemdHost } from './support/systemd-host.ts';

const skip = skipUnless('lab', 'dpkg', 'g++', 'setpriv', 'pivot_root') || cannotBootSystemd;
const image = process.env['SHOAL_TEST_IMAGE'] ?? '/';
const oldDeb = process.env['SHOAL_TEST_OLD_DEB'];
const hasEngine = ['usr/sbin/dockerd', 'bin/busybox'].every((path) =>
  existsSync(join(image, path)),
);

/** Stands for the network: notes when it goes down, and which of Shoal's processes are left then. */
const NETWORK_UNIT = `[Unit]
Before=network-online.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStop=/bin/sh -c 'echo network down: $$(cat /proc/[0-9]*/comm | grep -E "shoal|pause") >>/srv/events'
[Install]
WantedBy=network-online.target`;

/** Arguments: its name, and what it does on SIGUSR1. It notes any other signal as wrong. */
const TASK = `trap "$2" USR1
trap 'echo "$1 got the wrong signal" >>/srv/events' TERM
echo "$1 started" >>/srv/events
while :; do sleep 1000 & wait; done`;
const FINISH = 'sleep 1; echo "$1 finished" >>/srv/events; exit 0';
const IGNORE = 'echo "$1 ignores its signal" >>/srv/events';
const SERVER = 'http.createServer((_, response) => response.end(process.env.TASK)).listen(80)';

const INVENTORY = `
  cat /proc/[0-9]*/comm | grep -E 'shoal|node|pause|sleep' || true
  ip -br link | cut -d' ' -f1
  grep -h shoal /proc/mounts || true
  ip rule; ip -6 rule; ip -4 route show table all
  for link in lo eth0; do for hook in ingress egress; do tc filter show dev $link $hook; done; done
  (nft list ruleset; iptables-save) 2>/dev/null | grep shoal || true
  ls /sys/fs/cgroup /usr/bin /usr/lib /usr/lib/systemd/system | grep shoal || true
  systemctl list-units --plain --state=active,failed | grep shoal || true`;

t.test('the .deb under systemd', { skip }, async (t) => {
  const packages = scratch(t);
  const script = join(packageRoot(), 'scripts/package.mjs');
  await must([findPortableNode(), script, '--format', 'deb', '--out', packages], {
    timeoutMs: 300_000,
    env: { NODE_OPTIONS: '', DPKG_DEB_COMPRESSOR_TYPE: 'none' },
  });
  const [deb = '', ...others] = readdirSync(packages).filter((name) => name.endsWith('.deb'));
  t.strictSame(others, []);
  t.match(
    await must(['dpkg-deb', '--field', join(packages, deb), 'Depends']),
    /^(libatomic1, )?libc6 \(>= [\d.]+\), libgcc-s1[^,]*, libstdc\+\+6 \(>= [\d.]+\), iproute2, nftables\n$/,
  );
  if (oldDeb !== undefined) copyFileSync(oldDeb, join(packages, 'old.deb'));
  const host = await SystemdHost.boot(t, image, packages);
  const eventually = (command: string) =>
    until(command, 90_000, () => host.sh(command).catch(() => undefined));
  const answer = () =>
    eventually(`exec 3<>/dev/tcp/192.0.2.1/8080; printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3
      timeout 2 tail -n1 <&3 | grep .`);
  const takeEvents = async () => (await host.sh('cat /srv/events; : >/srv/events')).split('\n');
  const names = ['job', 'patient', 'stubborn', ...(hasEngine ? ['container'] : [])];
  const allStarted = async () => {
    await eventually(`test $(grep -c started /srv/events) -ge ${names.length}`);
    await answer();
    return (await takeEvents()).sort();
  };
  const started = names.map((name) => `${name} started`).sort();
  // Triggers would rebuild this machine's index of man pages.
  const dpkg = 'dpkg --no-triggers --force-confold';
  const install = `${dpkg} -i /packages/shoal_*.deb`;

  await host.sh(`mkdir -p /srv /etc/shoal; cd /srv
    cat >task.sh <<'END'\n${TASK}\nEND
    cat >/etc/systemd/system/test-network.service <<'END'\n${NETWORK_UNIT}\nEND
    systemctl enable --now test-network
    echo '{"data-dir": "/var/lib/elsewhere", "allow-faults": true}' >/etc/shoal/agent.json`);
  if (hasEngine) {
    await host.sh(`mkdir /etc/docker
      echo '{"storage-driver": "vfs", "bridge": "none", "iptables": false}' >/etc/docker/daemon.json
      systemctl enable --now docker`);
    importImage([`/proc/${host.pid}/root/run/docker.sock`], 'localhost/shell');
  }
  const before = await host.sh(INVENTORY);

  await t.test('the installation starts a swarm that runs tasks', async (t) => {
    await host.sh(`export SHOAL_SWARM=init; ${oldDeb ? `${dpkg} -i /packages/old.deb` : install}`);
    const create = (name: string, flags: string, onSignal: string) =>
      `shoal service create --detach --name ${name} --stop-signal USR1 --restart-delay 0s \
        --mount type=bind,src=/srv,dst=/srv ${flags} sh /srv/task.sh ${name} '${onSignal}'`;
    const onFailure = '--restart-condition on-failure';
    await host.sh(`
      node=$(ls /usr/lib/shoal/bin/node || command -v node)
      shoal service create --detach --name web -p 8080:80 --restart-delay 0s -e 'TASK={{.Task.ID}}' --user root host $node -e '${SERVER}'
      ${create('job', '--mode replicated-job --user root host', FINISH)}
      ${create('patient', `${onFailure} --stop-grace-period 1m --user root host`, FINISH.replace('sleep 1', 'sleep $(cat /srv/seconds)'))}
      ${create('stubborn', '--stop-grace-period 2s --user root host', IGNORE)}
      ${hasEngine ? create('container', `${onFailure} localhost/shell`, FINISH) : ''}`);
    t.strictSame(await allStarted(), started);
  });
  // Each of the other steps would wait for its time limit.
  if (!t.passing()) return;

  await t.test('tasks and ports outlast a stop, a restart and an upgrade', async (t) => {
    const task = await answer();
    for (const command of [
      install,
      'journalctl --rotate --vacuum-time=1us; systemctl restart shoal shoal-shutdown',
      'systemctl stop shoal',
      'systemctl start shoal',
    ]) {
      await host.sh(command);
      t.equal(await answer(), task, command);
    }
    t.strictSame(await takeEvents(), [''], 'no task got a signal');
    t.notMatch(
      await host.sh('journalctl --sync; journalctl -u shoal -p warning'),
      /left-over|unclean/,
    );
  });

  await t.test('a report has the journal, also while the agent is away', async (t) => {
    const log = "shoal report --out - | tar -xzO --wildcards '*/log.jsonl'";
    t.match(
      await host.sh(`systemctl stop shoal; journalctl --sync; ${log}`),
      '"msg":"agent stopped"',
    );
    t.match(await host.sh(`systemctl start shoal; ${log}`), '"msg":"agent stopped"');
  });

  await t.test("the manual's first example answers, without a warning", async (t) => {
    const manual = readFileSync(join(packageRoot(), 'docs/install.md'), 'utf8');
    const [create = ''] = /shoal service create .*hello/.exec(manual) ?? [];
    // The service `web` has the example's port.
    t.notMatch(await host.sh(`${create.replace('8080:', '8081:')} 2>&1`), /warning/i);
    const text = await eventually(
      `exec 3<>/dev/tcp/192.0.2.1/8081; printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3; timeout 2 grep Hello <&3`,
    );
    t.match(text, /^Hello from task hi\.1 on \S+\. Your address is [\d.]+\.$/);
    await host.sh('shoal service rm hi');
  });

  /** @param patientSeconds How long one task needs after its signal. */
  const checkShutdown = (verb: 'reboot' | 'poweroff', patientSeconds: number, prepare: string) =>
    t.test(`${verb} after: ${prepare}`, async (t) => {
      await host.sh(`echo ${patientSeconds} >/srv/seconds; ${prepare}`);
      const { signal, tookMs } = await host.cycle(verb);
      recordFigure(t, 'shutdown under systemd, ms', tookMs);
      t.equal(signal, verb === 'reboot' ? 'HUP' : 'INT');
      const events = await host.sh("sed -n '1,/network down/p' /srv/events");
      const ends = names.map(
        (name) => `${name} ${name === 'stubborn' ? 'ignores its signal' : 'finished'}`,
      );
      t.strictSame(events.split('\n').sort(), [...ends, 'network down:'].sort());
      t.notMatch(
        await host.sh('journalctl -b -1'),
        /systemd\[1\]: .*[Tt]imed out|timed out\. (Killing|Terminating)|Failed with result|failed to exit within/,
        'nothing runs into a timeout',
      );
      const after = (await allStarted()).filter((event) => event.endsWith('started'));
      t.strictSame(after, started, 'all tasks return, also those that exited with 0');
    });
  // Longer than the default grace period and than the unit's TimeoutStopSec.
  await checkShutdown('reboot', 17, 'systemctl is-active shoal');
  await checkShutdown(
    'poweroff',
    1,
    'shoal fault add disk-slow 1ms @all --for 10m; systemctl stop shoal',
  );

  await t.test('removal with a broken configuration leaves nothing', async (t) => {
    await host.sh(`echo '{"loglevel": ' >/etc/shoal/agent.json; ${dpkg} -r shoal`);
    await until('clean', 20_000, async () => (await host.sh(INVENTORY)) === before).catch(() => {});
    t.equal(await host.sh(INVENTORY), before);
    if (hasEngine) t.equal(await host.sh('docker ps -aq'), '');
    await host.sh('test -s /var/lib/elsewhere/agent.json');
  });

  const reinstall = `echo '{"data-dir": "/var/lib/elsewhere"}' >/etc/shoal/agent.json; : >/srv/events; ${install}`;
  const withEngine = { skip: !hasEngine };
  const removeWithStoppedEngine = async (t: Test) => {
    await host.sh('systemctl kill --kill-who=main -s STOP docker');
    const said = await host.sh(
      `${dpkg} -r shoal 2>&1; systemctl kill --kill-who=main -s CONT docker`,
    );
    const [, remedy = 'false'] = /engine does not respond.* then run: (.*)/.exec(said) ?? [];
    t.not(await host.sh('docker ps -aq'), '');
    t.equal(await host.sh(`${remedy} >/dev/null; docker ps -aq`), '');
  };
  const untilKept = () => eventually('docker ps -q --filter name=shoal-keeper.rows | grep .');

  await t.test('removal with a stopped engine names its containers', withEngine, async (t) => {
    await host.sh(reinstall);
    await allStarted();
    await host.sh(`shoal service create --detach --name pinned --label shoal.volumes=pinned \
      --init --mount source=rows,target=/rows localhost/shell sleep 1000`);
    await untilKept();
    await removeWithStoppedEngine(t);
  });

  await t.test('it also names a keeper if no task has a container', withEngine, async (t) => {
    await host.sh(reinstall);
    await allStarted();
    await host.sh('shoal service rm container; shoal service scale --detach pinned=0');
    await eventually('test -z "$(docker ps -aq --filter label=com.docker.shoal.owner)"');
    await untilKept();
    await removeWithStoppedEngine(t);
  });

  await t.test('removal with a broken Node stops the agent and says what is left', async (t) => {
    await host.sh(reinstall);
    const said = await host.sh(`rm /usr/lib/shoal/bin/node; ${dpkg} -r shoal 2>&1`);
    t.match(said, /tasks, the proxy, interfaces and firewall rules may be left: reboot/);
    t.not(await host.sh('systemctl is-active shoal || true'), 'active');
  });
});
