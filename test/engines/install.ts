// What the files `install-*.release.ts` share. They try each way to get the client, need npm's registry, and take minutes.
import {
  lstatSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import type { Test } from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { BUILDER_IMAGE } from '../../src/setup/supply.ts';
import { scratch } from '../e2e/support/lab.ts';
import { cannotRunNewcomer, openShop, raiseBuilder } from '../e2e/support/newcomer.ts';
import { must } from '../e2e/support/process.ts';
import { SshHosts } from '../e2e/support/ssh-hosts.ts';
import { findPortableNode } from '../support/portable-node.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { toolFolder } from '../support/tools.ts';

/** tap changes the object that it gets. */
export const installOptions = () => ({
  skip:
    cannotRunNewcomer ||
    skipUnless('lab', 'aarch64-linux-gnu-g++', 'script') ||
    (!toolFolder('node-26') && 'needs node-26'),
  timeout: 900_000,
});
export const QUIET_PACE = { perSecond: 1, slowStartSeconds: 1, failingMsMax: 1 };
export const bash = (script: string, env: Record<string, string> = {}) =>
  must(['bash', '-ec', script], { env: { NODE_OPTIONS: '', ...env }, timeoutMs: 900_000 });

const BUILDER_PATH = '/usr/local/bin:/usr/bin';

/** Writes a cache of npm that has koffi's binary, for a builder without a network. */
async function fillNpmCache(folder: string): Promise<void> {
  const { koffi } = JSON.parse(
    readFileSync(join(packageRoot(), 'package.json'), 'utf8'),
  ).dependencies;
  await bash(`cd ${folder}; npm pack --cache .npm @koromix/koffi-linux-x64@${koffi}`, {
    NODE_EXTRA_CA_CERTS: process.env['SHOAL_TEST_NPM_CA'] ?? '',
  });
}

/** The official image cannot be pulled here. This root has what the builder uses of it, from this machine. */
async function importBuilderImage(t: Test, socket: string): Promise<void> {
  const folder = scratch(t);
  await fillNpmCache(folder);
  const listed =
    await bash(`PATH=${BUILDER_PATH}; programs=$(which sh env tar gzip xargs mv g++ as ld strip node npm)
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
  const settings = [`PATH=${BUILDER_PATH}`, 'HOME=/root', 'npm_config_offline=true'];
  await bash(`cd ${folder}; mkdir -m 1777 tmp; mkdir root; mv .npm root
    tar -cPf - --transform 's|^/||S' -T list /bin /lib /lib64 tmp root |
      docker -H unix://${socket} import ${settings.map((one) => `-c 'ENV ${one}'`).join(' ')} - ${BUILDER_IMAGE}`);
}

/** Stands in for nodejs.org. No Node for arm64 is at hand, so that archive has an empty program. */
export async function writeNodeMirror(folder: string): Promise<void> {
  await bash(`cd ${folder}; mkdir -p latest-v26.x node-v26.0.0-linux-{x64,arm64}/bin
    cp ${findPortableNode()} node-v26.0.0-linux-x64/bin/node
    echo 'int main() {}' | aarch64-linux-gnu-g++ -xc++ - -o node-v26.0.0-linux-arm64/bin/node
    for build in node-*; do echo MIT >$build/LICENSE; tar -I 'gzip -1' -cf latest-v26.x/$build.tar.gz $build; done
    cd latest-v26.x; sha256sum node-* >SHASUMS256.txt`);
}

/** Runs a script as a user without root, who owns the home folder and a bare copy of the repository in it. */
export async function runAsUser(
  { home, exports }: { home: string; exports: string },
  script: string,
) {
  // The test runner renames NODE_EXTRA_CA_CERTS, which npm may need to reach its registry.
  const certificates = process.env['SHOAL_TEST_NPM_CA'] ?? process.env['SSL_CERT_FILE'];
  await bash(`git clone -q --bare --depth 1 file://${packageRoot()} ${home}/shoal.git
    cp ${certificates ?? '/dev/null'} ${home}/ca.pem; chown -hR nobody ${home}`);
  const user = ['setpriv', '--reuid=nobody', '--regid=nogroup', '--clear-groups'];
  const clean = `unset $(env | grep -io '^npm_[a-z_]*'); ${exports}; cd ${home}`;
  const env = { NODE_EXTRA_CA_CERTS: certificates ? `${home}/ca.pem` : '' };
  return must([...user, 'bash', '-ec', `${clean}; ${script}`], { env, timeoutMs: 900_000 });
}

/** Sets up a host with a package from the laptop's engine, and deploys the README's site. */
export async function reachHttps(t: Test, exports: string): Promise<void> {
  const site = await SshHosts.boot(t);
  const [host] = await Promise.all([
    site.add('a', { hasEngine: true }),
    raiseBuilder(t, site).then(({ socket }) => importBuilderImage(t, socket)),
  ]);
  const { code, stdout, stderr } = await site.run(`${exports}; shoal node add root@a`, 900_000);
  t.equal(code, 0, stderr);
  t.match(stderr, /^Getting \S+x64\S+ from a build in a container of docker/m);
  t.notMatch(stdout + stderr, /built without/, 'the agent is complete');
  const { shop } = await openShop(t, site, [host], exports, QUIET_PACE);
  await shop.deployGood('first', 1);
  t.strictSame(await shop.fetchPages(), ['first']);
}
