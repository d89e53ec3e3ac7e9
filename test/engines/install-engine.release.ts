import t from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { scratch } from '../e2e/support/lab.ts';
import { createHome, openShop, raiseBuilder } from '../e2e/support/newcomer.ts';
import { SshHosts } from '../e2e/support/ssh-hosts.ts';
import { bash, installOptions, QUIET_PACE } from './install.ts';

t.test("a host gets its distribution's engine, and serves HTTPS", installOptions(), async (t) => {
  const { home, exports } = await createHome(t);
  // With this machine's compiler the client is complete, and sends itself.
  await bash(`SHOAL_PREFIX=${home}/.local ${packageRoot()}/install.sh`);
  const site = await SshHosts.boot(t);
  const host = await site.add('a');
  const repository = scratch(t);
  await bash(`cd ${repository}; apt-get download docker.io; mv *.deb engine.deb
    { dpkg-deb -f engine.deb; echo Filename: ./engine.deb; echo Size: $(stat -c%s engine.deb)
      echo SHA256: $(sha256sum engine.deb | cut -c-64); } >Packages
    chmod 755 .; cp -r . /proc/${host.system.pid}/root/srv/apt`);
  await host.sh(`dpkg --purge --force-depends docker.io podman; hash -r; ! command -v dockerd
    rm -rf /etc/apt/sources.list.d; echo 'deb [trusted=yes] file:/srv/apt ./' >/etc/apt/sources.list
    mkdir -p /etc/docker; echo '{"storage-driver": "vfs"}' >/etc/docker/daemon.json`);
  const add = (answer: string) =>
    site.run(
      `script=$(command -v script); ${exports}
      echo ${answer} | SHELL=/bin/sh $script -qec 'shoal node add root@a' /dev/null`,
      600_000,
    );
  t.match(await add('n'), {
    code: 0,
    stdout: /Install the distribution's docker.io on root@a\? .*--install-engine/s,
  });
  await host.sh('! command -v dockerd');
  t.match(await add('y'), { code: 0, stdout: /root@a: installed docker.io/ });
  await raiseBuilder(t, site);
  const { shop } = await openShop(t, site, [host], exports, QUIET_PACE);
  await shop.deployGood('first', 1);
  t.strictSame(await shop.fetchPages(), ['first']);
});
