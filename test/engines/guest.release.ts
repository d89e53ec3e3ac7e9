// The suite with a whole Debian 13 as the worker, and then what only such a host can show.
// @covers src/runtime/engine packaging
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { scratch } from '../e2e/support/lab.js';
import { must, type Teardown } from '../e2e/support/process.js';
import { SshHosts } from '../e2e/support/ssh-hosts.js';
import { keepJournals } from '../e2e/support/systemd-host.js';
import { keepLog } from '../support/logs.js';
import { DOCKER_20 } from './engines.js';
import { cannotBootGuest, GUEST_TIMEOUT_MS, Guest } from './guest.js';
import { checkGuest } from './guest-checks.js';
import { cannotRunSuite, runSuite } from './suite.js';

/** Before Linux 6.17, tasks reach the outside by IPv6 only with forwarding. */
const FORWARDING = 'net.ipv6.conf.all.forwarding=1';

/** Under emulation, loading the modules of a swarm can block the agent for longer than the watchdog's 30 s. */
const PREPARE_GUEST = `echo ${FORWARDING} >/etc/sysctl.d/forwarding.conf; sysctl -q ${FORWARDING}
  mkdir /etc/systemd/system/shoal.service.d
  printf '[Service]\\nWatchdogSec=300\\n' >/etc/systemd/system/shoal.service.d/emulation.conf`;

async function packDeb(t: Teardown): Promise<string[]> {
  const folder = scratch(t);
  await must([process.execPath, 'scripts/package.mjs', '--format', 'deb', '--out', folder], {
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
    await keepJournals(guest);
    // The kernel names the address and the library of a segmentation fault.
    keepLog('kernel', await guest.sh('journalctl _TRANSPORT=kernel -n 500').catch(String));
  });
  await guest.sh(PREPARE_GUEST);
  await manager.sh(`sysctl -q ${FORWARDING}\n${DOCKER_20.onHost}`);
  const suite = await runSuite(t, { site, hosts: [manager, guest], packages, timeFactor: 4 });
  if (t.passing()) await checkGuest(t, guest, suite);
});
