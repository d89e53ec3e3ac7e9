import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { listChildren } from '../../src/base/io/socket-holders.ts';
import { quoteWords } from '../../src/base/shell-words.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { TOOLS_CACHE } from '../support/tools.ts';
import { until } from '../support/until.ts';
import { scratch, shoalArgv } from './support/lab.ts';
import { Netns } from './support/netns.ts';
import { must, start } from './support/process.ts';

/**
 * An attached host with the real systemd-resolved. The host has its own network, mount and PID namespaces, and its own
 * `/run` and bus, so nothing reaches this machine's.
 */

const BIN = join(TOOLS_CACHE, 'systemd-resolved/bin');
const skip = skipUnless('lab', 'unshare', 'dig', 'dnsmasq', 'getent', `${BIN}/resolvectl`);
const WAIT = { timeoutMs: 60_000, pollMs: 250 };
const STUB_ONLY = 'nameserver 127.0.0.53\n';

const BUS_CONFIG = `<busconfig>
  <type>system</type><listen>unix:path=/run/dbus/system_bus_socket</listen>
  <policy context="default">
    <allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/>
  </policy>
</busconfig>`;

/** The loop reaps orphans, and the namespace's processes end with it. */
const BOOT = `mount -t tmpfs -o mode=755 tmpfs /run; mkdir -p /run/dbus /run/lock /run/systemd
  for file in passwd resolv.conf; do mount --bind $file /etc/$file; done
  touch booted; while :; do sleep 1000 & wait; done`;

t.test(
  'an attached host resolves through systemd-resolved',
  { skip, timeout: 600_000 },
  async (t) => {
    const folder = scratch(t);
    const resolvConf = join(folder, 'resolv.conf');
    const user = 'systemd-resolve:x:64990:64990::/:/bin/false\n';
    writeFileSync(join(folder, 'passwd'), user + readFileSync('/etc/passwd', 'utf8'));
    writeFileSync(resolvConf, STUB_ONLY);
    writeFileSync(join(folder, 'bus.conf'), BUS_CONFIG);
    const [node, provider] = [await Netns.make(t), await Netns.make(t)];
    const cable = `ip link add wire type veth peer name wire netns ${provider.name}`;
    const plug = (n: number) =>
      `ip address add 192.0.2.${n}/24 dev wire; ip link set wire up; ip link set lo up`;
    await node.must(['sh', '-ec', `${cable}; ${plug(1)}`]);
    await provider.must(['sh', '-ec', plug(2)]);
    const records = ['shop.example', 'public.app'].map((name) => `--host-record=${name},192.0.2.7`);
    const dnsmasq = ['dnsmasq', '-k', '-C', '/dev/null', '-R', '-h', '--pid-file=', '--local=/#/'];
    provider.start(t, [...dnsmasq, ...records]);
    const unshare = ['unshare', '-mpf', '--mount-proc', '--kill-child', `--wd=${folder}`];
    const { child } = start(t, node.argv([...unshare, 'sh', '-ec', BOOT]));
    t.teardown(() => child.kill('SIGKILL'));
    await until('the host has booted', WAIT, () =>
      must(['test', '-e', join(folder, 'booted')]).then(
        () => true,
        () => false,
      ),
    );
    const enter = ['nsenter', `--target=${listChildren(child.pid ?? 0)[0]}`, '-m', '-n', '-p'];
    const env = `export PATH=${BIN}:$PATH; unset DBUS_SYSTEM_BUS_ADDRESS; cd ${folder}`;
    const sh = async (script: string) =>
      (await must([...enter, 'sh', '-ec', `${env}; ${script}`])).trim();
    const untilPasses = (script: string) =>
      until(script, WAIT, () =>
        sh(script).then(
          () => true,
          () => false,
        ),
      );
    const daemon = (name: string, command: string) =>
      sh(`setsid ${command} >>${name}.log 2>&1 </dev/null & echo $! >${name}.pid`);
    const stop = async (name: string) => {
      await sh(`kill $(cat ${name}.pid)`);
      await untilPasses(`test ! -e /proc/$(cat ${name}.pid)`);
    };
    const startResolved = async () => {
      await daemon('resolved', 'systemd-resolved');
      await untilPasses('resolvectl dns wire 192.0.2.2; getent hosts shop.example');
    };
    const shoal = `${quoteWords(shoalArgv)}`;
    const socket = 'SHOAL_SOCKET=/run/shoal/docker.sock';
    const cli = (args: string) => sh(`${socket} ${shoal} ${args}`);
    const status = async (name: string) =>
      /status: (\w+)/.exec(await sh(`dig +tries=1 +time=20 ${name}`))?.[1];
    const addressOf = async (name: string) => (await sh(`getent ahostsv4 ${name}`)).split(' ')[0];
    const checkOthers = async (when: string) => {
      await sh('resolvectl flush-caches');
      const names = ['shop.example', 'missing.example', 'public.app', 'missing.app'];
      const expected = ['NOERROR', 'NXDOMAIN', 'NOERROR', 'NXDOMAIN'];
      t.strictSame(await Promise.all(names.map(status)), expected, `other names resolve ${when}`);
    };

    await daemon('bus', 'dbus-daemon --config-file=bus.conf --nofork');
    await untilPasses('test -S /run/dbus/system_bus_socket');
    await startResolved();
    const flags = '--engine-socket none --metrics-address none --hostname one';
    await daemon(
      'agent',
      `${shoal} agent --data-dir ${folder}/data --socket /run/shoal/docker.sock ${flags}`,
    );
    await untilPasses(`${socket} ${shoal} swarm init --advertise-addr 192.0.2.1`);
    // The network is named like a public domain, and gives its own members no upstream servers.
    await cli('network create --attachable --internal --subnet 10.50.0.0/24 app');
    await daemon('web', 'unshare --net sleep 1000');
    await untilPasses(
      `${socket} ${shoal} network attach app --pid $(cat web.pid) --name web --ip 10.50.0.80`,
    );
    t.equal(await status('web.app'), 'NXDOMAIN', 'before the host is attached');

    await cli('network attach app --host');
    await untilPasses('getent hosts web.app');
    t.equal(await addressOf('web.app'), '10.50.0.80');
    t.match(await sh('getent hosts 10.50.0.80'), /web/, 'addresses resolve to names');
    t.not(await status('web'), 'NOERROR', "short names stay with the host's own domains");
    t.equal(readFileSync(resolvConf, 'utf8'), STUB_ONLY);
    t.notMatch(await sh('cat /run/systemd/resolve/resolv.conf'), '127.0.0.11');
    await checkOthers('while attached');

    await stop('resolved');
    await startResolved();
    t.equal(await addressOf('web.app'), '10.50.0.80', 'a restart keeps the settings');
    await stop('resolved');
    await sh('rm -r /run/systemd/resolve');
    await startResolved();
    await untilPasses('getent hosts web.app');
    await sh('resolvectl revert shoal0');
    await untilPasses('getent hosts web.app');
    t.pass('lost settings are restored');

    await sh('resolvectl domain shoal0 app corp');
    writeFileSync(resolvConf, `nameserver 127.0.0.11\n${STUB_ONLY}`);
    await stop('resolved');
    await startResolved();
    await checkOthers('with 127.0.0.11 in resolv.conf');
    t.equal(await addressOf('web'), '10.50.0.80');
    writeFileSync(resolvConf, STUB_ONLY);
    await stop('resolved');
    await startResolved();
    t.match(await sh('resolvectl query web'), '10.50.0.80', "the operator's search domain stays");

    await cli('network detach app --host');
    await untilPasses('! resolvectl dns | grep 127.0.0.11');
    t.equal(await status('web.app'), 'NXDOMAIN', 'detaching removes the names');
    await checkOthers('after detaching');
    await cli('swarm leave --force');

    // Like a lab's node, this agent sees the bus, but has its own links.
    const countCalls = () => sh('grep -c "Bus client" resolved.log');
    const callsBefore = await countCalls();
    const ownLink = `ip link add wire type veth peer name end; ip link set end up; ${plug(1)}`;
    const second = `${shoal} agent --data-dir ${folder}/second --socket /run/second.sock ${flags}`;
    await daemon('second', quoteWords(['unshare', '--net', 'sh', '-ec', `${ownLink}; ${second}`]));
    const atSecond = `SHOAL_SOCKET=/run/second.sock ${shoal}`;
    await untilPasses(`${atSecond} swarm init --advertise-addr 192.0.2.1`);
    await sh(`${atSecond} network create --attachable app`);
    await untilPasses(`${atSecond} network attach app --host`);
    t.equal(await countCalls(), callsBefore, 'an agent in another namespace changes nothing');
    t.notMatch(await sh('cat second.log'), 'systemd-resolved', 'and makes no attempt');
    await sh(`${atSecond} swarm leave --force`);
  },
);
