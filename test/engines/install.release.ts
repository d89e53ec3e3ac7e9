// Each way to get the client, on laptops without a compiler. The installations need npm's registry, and take minutes.
import {
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import t, { type Test } from 'tap';
import { BUILD_INFO, FULL_VERSION } from '../../src/base/io/build-info.js';
import { packageRoot } from '../../src/base/io/package-root.js';
import { ARCHITECTURES } from '../../src/tools/setup/core/checks.js';
import { readPackage } from '../../src/tools/setup/package.js';
import { BUILDER_IMAGE, supplyPackages } from '../../src/tools/setup/supply.js';
import { scratch, skipUnless } from '../e2e/support/lab.js';
import {
  cannotRunNewcomer,
  createHome,
  openShop,
  raiseBuilder,
  readInstallLine,
} from '../e2e/support/newcomer.js';
import { must } from '../e2e/support/process.js';
import { SshHosts } from '../e2e/support/ssh-hosts.js';
import { serveFolder } from '../support/file-server.js';
import { toolFolder } from '../support/tools.js';

/** tap changes the object that it gets. */
const options = () => ({
  skip:
    cannotRunNewcomer ||
    skipUnless('aarch64-linux-gnu-g++', 'script') ||
    (!toolFolder('node-26') && 'needs node-26'),
  timeout: 1_800_000,
});
const PACE = { perSecond: 1, slowStartSeconds: 1, failingMsMax: 1 };
const root = packageRoot();
const bash = (script: string, env: Record<string, string> = {}) =>
  must(['bash', '-ec', script], { env: { NODE_OPTIONS: '', ...env }, timeoutMs: 900_000 });

/** Writes a cache of npm that has koffi's binary, for a builder without a network. */
async function fillNpmCache(folder: string): Promise<void> {
  const { koffi } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')).dependencies;
  await bash(`cd ${folder}; npm pack --cache .npm @koromix/koffi-linux-x64@${koffi}`);
}

/** The official image cannot be pulled here. This root has what the builder uses of it, from this machine. */
async function importBuilderImage(t: Test, socket: string): Promise<void> {
  const folder = scratch(t);
  await fillNpmCache(folder);
  const listed = await bash(`programs=$(which sh env tar gzip xargs mv g++ as ld strip node npm)
    dpkg -L gcc-12 g++-12 cpp-12 libgcc-12-dev libstdc++-12-dev libc6-dev linux-libc-dev libc6 binutils-x86-64-linux-gnu |
        grep -vE '/share/|/gconv|lto1|/cc1$|san\\.|lto-dump'
      echo "$programs"; find $(dirname $(realpath $(which npm)))/../
      ldd $programs $(g++ -print-prog-name=cc1plus) 2>/dev/null | grep -o '/[^ :]*'`);
  const files = new Set(
    listed.split('\n').filter((path) => statSync(path, { throwIfNoEntry: false })?.isFile()),
  );
  for (const path of files)
    if (lstatSync(path).isSymbolicLink())
      files.add(resolve(realpathSync(dirname(path)), readlinkSync(path)));
  const paths = [...files].map((path) => join(realpathSync(dirname(path)), basename(path)));
  writeFileSync(join(folder, 'list'), [...new Set(paths)].join('\n'));
  const settings = ['PATH=/usr/local/bin:/usr/bin', 'HOME=/root', 'npm_config_offline=true'];
  await bash(`cd ${folder}; mkdir -m 1777 tmp; mkdir root; mv .npm root
    tar -cPf - --transform 's|^/||S' -T list /bin /lib /lib64 tmp root |
      docker -H unix://${socket} import ${settings.map((one) => `-c 'ENV ${one}'`).join(' ')} - ${BUILDER_IMAGE}`);
}

/** Stands in for nodejs.org. No Node for arm64 is at hand, so that archive has an empty program. */
async function writeNodeMirror(folder: string): Promise<void> {
  await bash(`cd ${folder}; mkdir -p latest-v24.x node-v24.0.0-linux-{x64,arm64}/bin
    cp ${process.execPath} node-v24.0.0-linux-x64/bin/node
    echo 'int main() {}' | aarch64-linux-gnu-g++ -xc++ - -o node-v24.0.0-linux-arm64/bin/node
    for build in node-*; do echo MIT >$build/LICENSE; tar -I 'gzip -1' -cf latest-v24.x/$build.tar.gz $build; done
    cd latest-v24.x; sha256sum node-* >SHASUMS256.txt`);
}

/** Runs a script as a user without root, who owns the home folder and a bare copy of the repository in it. */
async function runAsUser({ home, exports }: { home: string; exports: string }, script: string) {
  const certificates = process.env['NODE_EXTRA_CA_CERTS'];
  await bash(`git clone -q --bare --depth 1 file://${root} ${home}/shoal.git
    cp ${certificates ?? '/dev/null'} ${home}/ca.pem; chown -hR nobody ${home}`);
  const user = ['setpriv', '--reuid=nobody', '--regid=nogroup', '--clear-groups'];
  const clean = `unset $(env | grep -io '^npm_[a-z_]*'); ${exports}; cd ${home}`;
  const env = { NODE_EXTRA_CA_CERTS: certificates ? `${home}/ca.pem` : '' };
  return must([...user, 'bash', '-ec', `${clean}; ${script}`], { env, timeoutMs: 900_000 });
}

/** Sets up a host with a package from the laptop's engine, and deploys the README's site. */
async function reachHttps(t: Test, exports: string): Promise<void> {
  const site = await SshHosts.boot(t);
  const [host] = await Promise.all([
    site.add('a', { hasEngine: true }),
    raiseBuilder(t, site).then(({ socket }) => importBuilderImage(t, socket)),
  ]);
  const { code, stdout, stderr } = await site.run(`${exports}; shoal node add root@a`, 900_000);
  t.equal(code, 0, stderr);
  t.match(stderr, /^Building the package for x64 in a container of docker/m);
  t.notMatch(stdout + stderr, /built without/, 'the agent is complete');
  const { shop } = await openShop(t, site, [host], exports, PACE);
  await shop.deployGood('first', 1);
  t.strictSame(await shop.fetchPages(), ['first']);
}

t.test('a fresh clone leads to HTTPS', options(), async (t) => {
  const user = await createHome(t);
  const line = `git clone -q shoal.git; cd shoal; ${readInstallLine('./install.sh')}`;
  t.match(await runAsUser(user, `${line}; cd ..; rm -rf shoal`), /^Installed shoal /);
  await reachHttps(t, user.exports);
});

t.test('a Node that reports macOS leads to HTTPS', options(), async (t) => {
  const { exports } = await createHome(t, { isMac: true });
  await bash(`${exports}; cd ${root}; ${readInstallLine('./install.sh')}`);
  await reachHttps(t, exports);
});

t.test('a git URL and a Node with shared libraries lead to HTTPS', options(), async (t) => {
  const user = await createHome(t, { node: `${toolFolder('node-26')}/bin/node` });
  const url = `git+file://${user.home}/shoal.git`;
  await runAsUser(user, readInstallLine('npm install').replace(/\.$/, url));
  await reachHttps(t, user.exports);
});

t.test('a Mac without an engine says that its agent lacks parts', options(), async (t) => {
  const { home, exports } = await createHome(t, { isMac: true });
  await bash(`${exports}; cd ${root}; ${readInstallLine('./install.sh')}`);
  const [site] = await Promise.all([SshHosts.boot(t), fillNpmCache(home), writeNodeMirror(home)]);
  const host = await site.add('a');
  const { code, stderr } = await site.run(`busybox httpd -p 127.0.0.1:80 -h ${home}; ${exports}
    NODEJS_ORG_MIRROR=http://127.0.0.1 npm_config_offline=true shoal node add root@a`);
  t.equal(code, 0, stderr);
  t.match(stderr, /^warning: the agent was built without .*: start Docker or podman/m);
  await host.sh('shoal service create --name nap host sleep 600');
});

t.test('the builder compiles for the other architecture', options(), async (t) => {
  const folder = scratch(t);
  await writeNodeMirror(folder);
  const before = process.env;
  t.teardown(() => {
    process.env = before;
  });
  process.env = {
    ...before,
    NODE_OPTIONS: '',
    NODEJS_ORG_MIRROR: await serveFolder(t, folder),
    SHOAL_BUILDER: join(folder, 'no-engine.sock'),
    XDG_CACHE_HOME: folder,
  };
  const need = { format: 'tar', architecture: 'arm64', fileName: '' } as const;
  const [one] = await supplyPackages(need, undefined, () => {});
  t.has(one, { version: FULL_VERSION, architecture: 'arm64' });
  t.strictSame(one?.missingParts, []);
  writeFileSync(join(folder, 'package'), (await one?.pack())?.bytes ?? '');
  const headers = await bash(`cd ${folder}; tar -xf package
    readelf -h shoal/build/arm64/* shoal/node_modules/koffi/build/koffi/*/* | grep Machine`);
  t.match(headers, /^( +Machine: +AArch64\n){4}$/);
});

t.test('a release installs from any address, and a host gets its engine', options(), async (t) => {
  const [mirror, folder] = [scratch(t), scratch(t)];
  await writeNodeMirror(mirror);
  const address = await serveFolder(t, folder);
  const out = join(folder, 'v1');
  await bash(`cd ${root}; npm run release -- --out ${out} --url ${address}/v1`, {
    NODEJS_ORG_MIRROR: await serveFolder(t, mirror),
    DPKG_DEB_COMPRESSOR_TYPE: 'none',
  });
  const { version } = BUILD_INFO;
  const files = ARCHITECTURES.flatMap(({ name, debian }) => [
    `shoal-${version}+node-linux-${name}.tar.gz`,
    `shoal_${version}_${debian}.deb`,
  ]);
  const listed = [...files, `shoal-${version}.tgz`, 'install.sh'];
  t.strictSame(readdirSync(out).sort(), [...listed, 'SHA256SUMS'].sort());
  const checked = await bash(`cd ${out}; sha256sum -c SHA256SUMS`);
  t.strictSame(checked.trim().split('\n').sort(), listed.map((name) => `${name}: OK`).sort());
  t.strictSame(readPackage(join(out, files[2] ?? '')).missingParts, [], 'arm64 is complete');

  const { home, exports } = await createHome(t);
  const install = `${exports}; rm ${home}/system/node; curl -fsSL ${address}/v1/install.sh | sh`;
  t.match(await bash(install), /^Installed shoal /, 'Linux needs no Node');

  const site = await SshHosts.boot(t);
  const host = await site.add('a');
  const repository = join(folder, 'apt');
  mkdirSync(repository);
  await bash(`cd ${repository}; apt-get download docker.io; mv *.deb engine.deb
    { dpkg-deb -f engine.deb; echo Filename: ./engine.deb; echo Size: $(stat -c%s engine.deb)
      echo SHA256: $(sha256sum engine.deb | cut -c-64); } >Packages
    cp -r . /proc/${host.system.pid}/root/srv/apt`);
  await host.sh(`dpkg --purge --force-depends docker.io podman; hash -r; ! command -v dockerd
    rm -rf /etc/apt/sources.list.d; echo 'deb [trusted=yes] file:/srv/apt ./' >/etc/apt/sources.list
    mkdir -p /etc/docker; echo '{"storage-driver": "vfs"}' >/etc/docker/daemon.json`);
  const add = (answer: string) =>
    site.run(`script=$(command -v script); ${exports}
      echo ${answer} | SHELL=/bin/sh $script -qec 'shoal node add root@a' /dev/null`);
  t.match(await add('n'), {
    code: 0,
    stdout: /Install the distribution's docker.io on root@a\? .*--install-engine/s,
  });
  await host.sh('! command -v dockerd');
  t.match(await add('y'), { code: 0, stdout: /root@a: installed docker.io/ });
  await raiseBuilder(t, site);
  const { shop } = await openShop(t, site, [host], exports, PACE);
  await shop.deployGood('first', 1);
  t.strictSame(await shop.fetchPages(), ['first']);
});
