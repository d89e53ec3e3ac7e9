/** The units of the processes that outlive the agent, under a real systemd and after an upgrade from 0.9. */

import { join, relative } from 'node:path';
import t, { type Test } from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { buildReleased, hasReleasedSource } from '../chaos/released.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { cannotBootSystemd, SystemdHost } from './support/systemd-host.ts';

const skip =
  skipUnless('lab', 'setpriv', 'pivot_root', 'pgrep') ||
  cannotBootSystemd ||
  (!hasReleasedSource('0.9') && 'needs the git history');

const WAIT_MS = 90_000;
const SERVICE = '/system.slice/shoal.service';
const NETWORK = '/shoal-network.scope';
const DETACHED = '/shoal-detached.scope';
const DROP_IN = '/etc/systemd/system/shoal.service.d/operator.conf';
/** Connections to loopback pass through the sockets of the data process. */
const ALLOWED = '127.0.0.1';
const DENIED = '127.0.0.9';

const NODE = process.execPath;
const SHOAL = `${NODE} /packages/bin/shoal`;
const SERVER = 'net.createServer((s) => s.on("error", () => {}).pipe(s)).listen(80)';
/** Holds one connection, and records each echo. It never reconnects. */
const CLIENT = `exec 3<>/dev/tcp/${ALLOWED}/8080
  while echo >&3 && read -r <&3; do touch /run/echoed; sleep 0.1; done`;
const DATA_PIDS = `$(pgrep -x shoal-proxy; pgrep -f '^/bin/sh .* shoal-standby')`;
const SUPERVISOR_PID = '$(pgrep -ox shoal-task)';

/** Boots a host on which 0.9 serves an open connection, with these lines in a drop-in. */
async function bootReleased(t: Test, settings: string) {
  const released = join('/packages', relative(packageRoot(), buildReleased('0.9')));
  const host = await SystemdHost.boot(t, '/', packageRoot());
  const sh = (script: string) => host.sh(script);
  const eventually = (script: string) =>
    until(script, WAIT_MS, () => sh(script).catch(() => undefined));
  const connectFrom = (localAddress: string) =>
    sh(`timeout 60 ${NODE} -e '
      const end = (result) => () => { console.log(result); process.exit(); };
      net.connect({ ...${JSON.stringify({ host: ALLOWED, localAddress })}, port: 8080, timeout: 3000 })
        .on("data", end("served")).on("timeout", end("dropped")).on("error", end("failed")).write("x")'`);
  const untilServed = (from: string) =>
    until(`${from} is served`, WAIT_MS, async () => (await connectFrom(from)) === 'served');
  const listCgroups = (pids: string) =>
    sh(`for pid in ${pids}; do sed -n 's/^0:://p' /proc/$pid/cgroup; done | sort -u`);

  await sh(`mkdir -p $(dirname ${DROP_IN}); echo '[Service]\n${settings}' >${DROP_IN}
    shoal="${NODE} ${released}/bin/shoal"
    $shoal install; $shoal swarm init
    $shoal service create --detach --name echo -p 8080:80 --user root host ${NODE} -e '${SERVER}'`);
  await untilServed(ALLOWED);
  await sh(`echo '${CLIENT}' >/run/client.sh; systemd-run bash /run/client.sh`);
  await eventually('test -e /run/echoed');

  /** Runs a command, and checks the cgroups of the data processes and the supervisor, and the open connection. */
  const check = async (command: string, data: string, supervisor: string) => {
    await sh(command);
    t.strictSame(
      [await listCgroups(DATA_PIDS), await listCgroups(SUPERVISOR_PID)],
      [data, supervisor],
      command,
    );
    await sh('rm /run/echoed');
    await eventually('test -e /run/echoed');
    const scopes = [supervisor, data].filter((cgroup) => cgroup !== SERVICE).join(' ');
    await eventually(
      `test "$(find /sys/fs/cgroup -maxdepth 1 -name 'shoal-*' -printf '/%f\\n' | sort | xargs)" = '${scopes}'`,
    );
  };
  return { sh, eventually, connectFrom, untilServed, listCgroups, check };
}

t.test('without limits, the data process has its own scope', { skip }, async (t) => {
  const { sh, eventually, untilServed, listCgroups, check } = await bootReleased(
    t,
    'NoNewPrivileges=yes\nLimitCORE=4096\nInaccessiblePaths=/var/log',
  );

  await check(`${SHOAL} install`, NETWORK, DETACHED);
  t.equal(await sh('pgrep -cx shoal-proxy'), '2', 'the old process drains beside the new one');
  const readWeight = () => sh('systemctl show --value -p CPUWeight shoal-network.scope');
  t.equal(await readWeight(), '1000');
  const proc = `/proc/${await sh('pgrep -nx shoal-proxy')}`;
  t.match(await sh(`cat ${proc}/status`), /^NoNewPrivs:\s1$/m);
  t.match(await sh(`cat ${proc}/limits`), /^Max core file size +4096 /m);
  t.equal(await sh(`ls ${proc}/root/var/log`), '');

  await check('systemctl stop shoal; systemctl daemon-reexec', NETWORK, DETACHED);
  await check('systemctl start shoal; systemctl reload shoal', NETWORK, DETACHED);
  t.notMatch(
    await sh('journalctl --sync; journalctl -u shoal -p warning'),
    /left-over|systemd units/,
  );

  const restartWith = (setting: string) =>
    `systemctl set-property ${setting}; systemctl restart shoal`;
  await sh(`cd /etc/systemd/system; mkdir shoal-network.scope.d
    echo '[Scope]\nCPUWeight=300' >shoal-network.scope.d/weight.conf; systemctl daemon-reload`);
  t.equal(await readWeight(), '300', 'a drop-in applies to the running scope');
  await check(restartWith('system.slice MemoryMax=4G'), SERVICE, SERVICE);
  await check(restartWith('system.slice MemoryMax=infinity'), NETWORK, DETACHED);
  t.equal(await readWeight(), '300', 'and to a new one');

  await sh('systemctl stop shoal; kill -KILL $(pgrep -x shoal-proxy)');
  await untilServed(ALLOWED);
  t.equal(await listCgroups(DATA_PIDS), NETWORK, 'the scope outlasts a crash without an agent');

  await sh(`${SHOAL} uninstall`);
  await eventually(
    '! { ls /sys/fs/cgroup; systemctl list-units --all --type=scope; } | grep shoal',
  );
});

t.test('limits in a drop-in for 0.9 keep applying', { skip }, async (t) => {
  const { connectFrom, check } = await bootReleased(t, `IPAddressDeny=${DENIED}`);
  t.equal(await connectFrom(DENIED), 'dropped', 'with 0.9');
  for (const command of [`${SHOAL} install`, 'systemctl stop shoal', 'systemctl start shoal']) {
    await check(command, SERVICE, SERVICE);
    t.strictSame([await connectFrom(DENIED), await connectFrom(ALLOWED)], ['dropped', 'served']);
  }
  // `ProtectControlGroups` itself would also mount a new /proc, without the test host's boot ID.
  for (const setting of ['Nice=1', 'ReadOnlyPaths=/sys/fs/cgroup'])
    await check(
      `echo '[Service]\n${setting}' >${DROP_IN}; systemctl stop shoal; systemctl daemon-reload; systemctl start shoal`,
      SERVICE,
      SERVICE,
    );
});
