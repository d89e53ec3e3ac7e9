import t from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { createHome, readInstallLine } from '../e2e/support/newcomer.ts';
import { SshHosts } from '../e2e/support/ssh-hosts.ts';
import { bash, installOptions, reachHttps } from './install.ts';

t.test('a Node that reports macOS leads to HTTPS', installOptions(), async (t) => {
  const { exports } = await createHome(t, { isMac: true });
  await bash(`${exports}; cd ${packageRoot()}; ${readInstallLine('./install.sh')}`);
  await reachHttps(t, exports);
});

t.test(
  'a Mac without an engine is refused, and the host stays empty',
  installOptions(),
  async (t) => {
    const { exports } = await createHome(t, { isMac: true });
    await bash(`${exports}; cd ${packageRoot()}; ${readInstallLine('./install.sh')}`);
    const site = await SshHosts.boot(t);
    const host = await site.add('a');
    t.match(await site.run(`${exports}; shoal node add root@a`), {
      code: 1,
      stderr: /^shoal: no host was changed, .*: start Docker or podman, or pass --package/m,
    });
    t.equal(await host.sh('ls /opt /usr/local/bin | grep shoal || true'), '');
  },
);
