// The suite with a whole Debian 13 as the worker, and then what only such a host can show.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { scratch } from '../e2e/support/lab.ts';
import { must, type Teardown } from '../e2e/support/process.ts';
import { SshHosts } from '../e2e/support/ssh-hosts.ts';
import { keepJournals } from '../e2e/support/systemd-host.ts';
import { keepLog } from '../support/logs.ts';
import { findPortableNode } from '../support/portable-node.ts';
import { DOCKER_20 } from './engines.ts';
import { cannotBootGuest, GUEST_TIMEOUT_MS, Guest } from './guest.ts';
import { checkGuest } from './guest-checks.ts';
import { cannotRunSuite, runSuite } from './suite.ts';

/** Before Linux 6.17, tasks reach the outside by IPv6 only with forwarding. */
const FORWARDING = 'net.ipv6.conf.all.forwarding=1';

/** Under emulation, loading the modules of a swarm can block the agent for longer than the watchdog's 30 s. */
const PREPARE_GUEST = `echo ${FORWARDING} >/etc/sysctl.d/forwarding.conf; sysctl -q ${FORWARDING}
  mkdir /etc/systemd/system/shoal.service.d
  printf '[Service]\\nWatchdogSec=300\\n' >/etc/systemd/system/shoal.service.d/emulation.conf`;

/** Node handles SIGSEGV before it dies, so the kernel logs no address. Only a core dump shows the cause. */
const ENABLE_CORE_DUMPS = `mkdir -m 1777 /var/crashes
  echo 'kernel.core_pattern=/var/crashes/%p.%E' >/etc/sysctl.d/crashes.conf; sysctl -qp /etc/sysctl.d/crashes.conf
  printf '[Service]\\nLimitCORE=infinity\\n' >/etc/systemd/system/shoal.service.d/crashes.conf`;

/** The name of a core dump has the program's path, with "!" for each slash. */
const DESCRIBE_CRASHES = `for core in $(find /var/crashes -type f); do
    gdb -batch -ex 'backtrace 40' -ex 'info registers' -ex 'x/24i $pc-48' -ex 'info proc mappings' \\
      "$(echo "\${core#*.}" | tr ! /)" "$core" 2>&1
  done`;

async function packDeb(t: Teardown): Promise<string[]> {
  const folder = scratch(t);
  await must([findPortableNode(), 'scripts/package.mjs', '--format', 'deb', '--out', folder], {
    timeoutMs: GUEST_TIMEOUT_MS,
  });
  return readdirSync(folder)
    .filter((name) => name.endsWith('.deb'))
    .map((name) => join(folder, name));
}

const skip = cannotBootGuest || cannotRunSuite();

t.test('Debian 13 under qemu', { skip, timeout: 6 * GUEST_TIMEOUT_MS }, async (t) => {
  const site = await SshHosts.boot(t);
  const [guest, manager, packages] = await Promise.all([
    Guest.boot(t, site.laptop),
    site.add('a'),
    packDeb(t),
  ]);
  t.teardown(async () => {
    if (t.passing()) return;
    keepLog('console', guest.readConsole());
    await keepJournals(guest);
    keepLog('crashes', await guest.sh(DESCRIBE_CRASHES).catch(String));
  });
  await guest.sh(`${PREPARE_GUEST}\n${ENABLE_CORE_DUMPS}`);
  await manager.sh(`sysctl -q ${FORWARDING}\n${DOCKER_20.onHost}`);
  const suite = await runSuite(t, { site, hosts: [manager, guest], packages, timeFactor: 4 });
  if (t.passing()) await checkGuest(t, guest, suite);
  t.equal(await guest.sh('ls /var/crashes'), '', 'no program has crashed');
});
