import { appendFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { BUILD_INFO } from '../../src/base/io/build-info.ts';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { unitText } from '../../src/setup/install.ts';
import { createProject, TYPE_CHECK } from '../lab/api/project.ts';
import { serveFolder } from '../support/file-server.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch } from './support/lab.ts';
import { Machine } from './support/machine.ts';
import { createHome } from './support/newcomer.ts';
import { must, run } from './support/process.ts';

const skip = skipUnless('lab', 'dpkg', 'deb-systemd-helper', 'g++', 'curl', 'nft', 'setpriv');
const out = scratch(t);
if (!skip) {
  const script = join(packageRoot(), 'scripts/package.mjs');
  await must([process.execPath, script, '--no-node', '--out', out], {
    timeoutMs: 300_000,
    env: { NODE_OPTIONS: '' },
  });
}

/** Answers with a number that identifies the process. */
const SERVER =
  'const id = String(Math.random()); http.createServer((_, response) => response.end(id)).listen(80)';

/** Processes, interfaces, mounts and rules. Empty tables of iptables and their policies are not rules. */
const INVENTORY = `
  comms=(/proc/[0-9]*/comm); cat \${comms[@]} | sort
  ip -br link | cut -d' ' -f1; ip -n blue -br link | cut -d' ' -f1
  cut -d' ' -f2 /proc/mounts | grep -vxFf /run/inherited-mounts || true
  ip rule; ip -6 rule; ip -4 route show table all
  for link in lo eth0; do for hook in ingress egress; do tc filter show dev $link $hook; done; done
  (nft list ruleset; iptables-save) | grep shoal || true`;

const eventually = (machine: Machine, script: string) =>
  until(script, 90_000, () => machine.sh(script).catch(() => undefined));

async function startAgent(machine: Machine): Promise<void> {
  await machine.sh('setsid shoal agent >/run/log 2>&1 & echo $! >/run/pid');
  await eventually(machine, 'grep "agent started" /run/log');
}

const answer = (machine: Machine) => eventually(machine, 'curl -fsm2 192.0.2.1:8080');

/** Installs a package and runs a service behind a published port. */
async function installAndRun(t: Test, install: string) {
  const machine = await Machine.boot(t);
  // Mounts of the real host disappear here too when other tests end.
  await machine.sh("cut -d' ' -f2 /proc/mounts >/run/inherited-mounts; ip netns add blue");
  const before = await machine.sh(INVENTORY);
  await machine.sh(install);
  await startAgent(machine);
  await machine.sh(`
    shoal swarm init
    shoal service create --detach --name web -p 8080:80 --user root host ${process.execPath} -e '${SERVER}'
    shoal network create --attachable mesh
    shoal network attach mesh --host
    shoal network attach mesh --netns blue`);
  t.match(await answer(machine), /^0\.\d+$/);
  const info = await machine.sh('curl -fs --unix-socket /run/shoal/docker.sock http://shoal/info');
  t.match(info, 'native');
  t.notMatch(info, 'portable', 'the addon is loaded');
  t.match(await machine.sh(INVENTORY), /shoal-task.*shoal-ingress/s);
  const checkClean = async () => {
    // The kernel deletes the interfaces of a namespace shortly after its last process.
    await until('clean', 20_000, async () => (await machine.sh(INVENTORY)) === before).catch(
      () => {},
    );
    t.equal(await machine.sh(INVENTORY), before, 'nothing is left');
    await machine.sh('test -s /var/lib/shoal/agent.json; ! command -v shoal');
  };
  return { machine, checkClean };
}

t.test(
  'the plain .deb runs a swarm, is upgraded under its tasks, and is removed without a trace',
  { skip },
  async (t) => {
    // This host's Node need not come from a Debian package.
    const dpkg = 'dpkg --no-triggers --ignore-depends=nodejs';
    const install = `${dpkg} --path-include='/usr/share/*' -i ${out}/*.deb`;
    const { machine, checkClean } = await installAndRun(t, install);
    t.match(
      await machine.sh('cat /etc/systemd/system/multi-user.target.wants/shoal.service'),
      /Type=notify/,
    );
    t.match(
      await machine.sh('ls /usr/lib/shoal/packaging/monitoring'),
      /alerts.yml\s+dashboard.json/,
    );
    t.match(await machine.sh('zcat /usr/share/man/man1/shoal.1.gz'), /socket\\-group/);
    const complete = (...words: string[]) =>
      machine.sh(`. /usr/share/bash-completion/completions/shoal
      COMP_LINE='shoal ${words.join(' ')}'; COMP_POINT=\${#COMP_LINE}; _shoal shoal ${words.at(-1)}; echo "\${COMPREPLY[*]}"`);
    t.equal(await complete('network', 'det'), 'detach');
    t.equal(await complete('agent', '--validate', '--socket-g'), '--socket-group');
    await machine.sh(
      'ls /usr/share/zsh/vendor-completions/_shoal /usr/share/fish/vendor_completions.d/shoal.fish',
    );

    t.match(await machine.sh('curl -fs 127.0.0.1:9477/'), 'Filter rows', 'the status page');
    t.match(await machine.sh('shoal bench names --seconds 0.05'), 'New name resolves');
    await machine.sh('grep "== uplot" /usr/share/doc/shoal/copyright');

    const task = await answer(machine);
    await machine.sh(`echo '{"label": ["kept=1"]}' >/etc/shoal/agent.json; ${install}`);
    t.equal(await answer(machine), task);
    t.equal(await machine.sh('shoal reload'), 'Applied: label');

    await machine.sh(`${dpkg} -r shoal; test ! -e /usr/lib/shoal`);
    await checkClean();
  },
);

t.test(
  'the npm package runs a swarm, and is removed without a trace after a crash',
  { skip },
  async (t) => {
    const npm = 'npm --global --prefix=/usr/local --offline --no-audit';
    const { machine, checkClean } = await installAndRun(t, `${npm} install ${out}/*.tgz`);
    await machine.sh(`kill -KILL $(cat /run/pid); shoal uninstall; ${npm} uninstall shoal`);
    await machine.sh('test ! -e /run/shoal/docker.sock');
    await checkClean();
  },
);

t.test('a project that installs the npm package can import shoal/lab', { skip }, async (t) => {
  const project = await createProject(t, out, '--offline');
  t.match(await project.run(process.execPath, '--test-reporter=tap', 'node.spec.mjs'), {
    code: 0,
    stdout: /^# pass 1$/m,
  });
  t.strictSame(readdirSync(project.tmp), []);
  t.has(await project.run(...TYPE_CHECK), { code: 0, stdout: '' });
});

t.test('the tarball runs from any folder', { skip }, async (t) => {
  const script =
    'cd "$0"; sha256sum --quiet -c SHA256SUMS; mkdir "a b"; tar -C "a b" -xf *.tar.gz; ln -s "a b/shoal/bin/shoal" link; ./link version';
  t.match(
    await must(['sh', '-ec', script, out], { env: { NODE_OPTIONS: '' } }),
    `shoal ${BUILD_INFO.version}`,
  );
  const unit = unitText(join(out, 'a b/shoal'), '/opt/100%/node');
  t.match(unit, `\nExecStart="${out}/a b/shoal/bin/shoal" agent\n`);
  t.match(
    unitText(join(out, 'a b/shoal'), '/node', 'shoal-shutdown.service'),
    `shutdown' "${out}/a b/shoal/bin/shoal"\n`,
  );
  t.match(unit, '\nEnvironment="PATH=/opt/100%%:/usr/local/sbin:');
});

t.test('npm installs the package on macOS, and its client runs', { skip }, async (t) => {
  const prefix = scratch(t);
  const asMac = "Object.defineProperties(process,{platform:{value:'darwin'},arch:{value:'arm64'}})";
  const env = { NODE_OPTIONS: `--import=data:text/javascript,${asMac}` };
  const install = `npm --global --prefix=${prefix} --offline --no-audit install ${out}/*.tgz`;
  await must(['sh', '-c', install], { env, timeoutMs: 120_000 });
  t.match(await must([join(prefix, 'bin/shoal'), 'version'], { env }), /darwin arm64/);
  t.match(await must([join(prefix, 'bin/shoal'), 'gameday', '--list'], { env }), /leader-lost/);
});

t.test(
  'install.sh takes a release from any address, if its checksum is right',
  { skip },
  async (t) => {
    const { home, exports } = await createHome(t);
    const folder = scratch(t);
    await must([
      'sh',
      '-c',
      `cp ${out}/*.tgz ${out}/SHA256SUMS ${packageRoot()}/install.sh ${folder}`,
    ]);
    const address = await serveFolder(t, folder);
    const sh = (script: string) =>
      run(['sh', '-c', `${exports}; ${script}`], { timeoutMs: 120_000 });
    const pipe = `curl -fsSL ${address}/install.sh | sh`;
    const readSource = async () => (await sh('cat ~/.local/lib/shoal/RELEASE_URL')).stdout;

    t.match(await sh(pipe), { code: 1, stderr: /^shoal: give the release's address too/ });
    t.match(await sh(`${pipe} -s ${address}/none`), { code: 1, stderr: /cannot get SHA256SUMS/ });
    t.has(await sh(`${pipe} -s ${address}/`), {
      code: 0,
      stdout: `Installed shoal ${BUILD_INFO.version} as ${home}/.local/bin/shoal.\n`,
    });
    t.equal(await readSource(), `${address}\n`);
    t.match(await sh(`SHOAL_PREFIX="$HOME/a b" ${folder}/install.sh`), {
      code: 0,
      stdout: `export PATH="${home}/a b/bin:$PATH"`,
    });
    t.match(await sh(`sh ${folder}/install.sh`), { code: 0 }, 'a second time replaces the first');
    t.equal(await readSource(), `${folder}\n`);

    appendFileSync(join(folder, `shoal-${BUILD_INFO.version}.tgz`), 'x');
    t.match(await sh(`${pipe} -s ${address}`), { code: 1, stderr: /SHA-256 of \S+ is wrong/ });
    t.strictSame(readdirSync(join(home, '.local/lib')), ['shoal']);
    t.match(await sh('shoal --version'), { code: 0 }, 'the installed command stays');
  },
);
