// `npm run test:tools [-- --release]`: installs the programs that the tests drive, on Debian 12 with micromamba.
// Debian's packages go into the system. Other versions of the same programs go into one folder each.
import { execFileSync, spawnSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { TOOLS_CACHE } from './tool-paths.mjs';

const PACKAGES = `aardvark-dns acl attr bindfs bird2 busybox-static caddy catatonit chromium clang clang-format-14 crun curl
  dnsmasq-base dnsutils docker-registry docker.io etcd-client etcd-server ethtool faketime fish frr fuse3 g++ iperf3 iproute2 iptables iputils-ping keepalived
  libclang-rt-dev llvm netavark nftables nginx-light nmap openssh-client openssh-server openssl pebble podman postgresql procps prometheus
  python3 qemu-system-x86 redis-server redis-tools strace sudo systemd tcpdump tshark ufw util-linux wireguard-go wireguard-tools
  mosquitto mosquitto-clients restic slirp4netns zsh zstd`;
export const RELEASE_PACKAGES = `celery dbus default-jre-headless firewalld g++-aarch64-linux-gnu galera-4 gunicorn
  libpostgresql-jdbc-java libzookeeper-java mariadb-server mmdebstrap php8.2-fpm
  python3-django python3-kazoo python3-psycopg2 python3-pymongo python3-redis qemu-system-arm rabbitmq-server uidmap
  golang-go lego musl-tools sqlite3 tomcat10-user btrfs-progs xfsprogs rclone glusterfs-server`;

/**
 * @typedef {object} Tool
 * @property {string[]} conda Packages of conda-forge, with exact versions.
 * @property {string[]} [unstable] Packages of Debian's unstable, of which only the programs are taken. They cannot be
 * pinned, because Debian's mirrors drop superseded versions.
 * @property {string[]} [unpacked] Packages of Debian 12 that must not be installed, because they would take over the
 * machine's resolver or announce it on its network. `bin` gets a wrapper for each program, which finds the libraries.
 * @property {boolean} [isForRelease]
 */

/** @type {Record<string, Tool>} */
export const TOOLS = {
  actionlint: { conda: ['actionlint==1.7.12'] },
  caddy: { conda: ['caddy==2.11.2'] },
  mdbook: { conda: ['mdbook==0.5.2'] },
  traefik: { conda: ['traefik==3.7.1'] },
  'podman-5': { conda: ['podman==5.8.2', 'conmon==2.2.1', 'netavark==1.17.2', 'runc==1.4.1'] },
  'docker-cli-29': {
    conda: ['docker-cli==29.5.2', 'docker-compose==5.5.1', 'docker-buildx==0.34.1'],
  },
  // The runc of unstable needs a newer C library than Debian 12 has.
  'docker-current': {
    conda: ['runc==1.4.1'],
    unstable: ['docker.io', 'docker-cli', 'containerd', 'tini-static'],
  },
  // Debian 12's pebble has neither renewal information nor profiles.
  'pebble-current': { conda: [], unstable: ['pebble'] },
  avahi: {
    conda: [],
    unpacked: 'avahi-daemon libavahi-common3 libavahi-core7 libdaemon0 libdbus-1-3 libexpat1'.split(
      ' ',
    ),
  },
  'systemd-resolved': {
    conda: [],
    unpacked: 'systemd-resolved libsystemd-shared dbus-daemon libdbus-1-3 libexpat1'.split(' '),
  },
  restic: { conda: ['restic==0.18.1'] },
  ntfy: { conda: [], unstable: ['ntfy'], isForRelease: true },
  minio: { conda: ['minio-server==2025.01.20.14.49.07'] },
  mongodb: { conda: ['mongodb==8.3.7'], isForRelease: true },
  // The oldest Node that release 0.8 supports, for upgrades from it.
  'node-26': { conda: ['nodejs==26.10.0'] },
};

/** @param {string} program @param {string[]} args */
function run(program, args, cwd = '/') {
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive', LC_ALL: 'C' };
  return execFileSync(program, args, { cwd, env, encoding: 'utf8', stdio: 'pipe' });
}

/** @param {string[]} names */
function installPackages(names) {
  const known = run('dpkg-query', ['-W', '-f', `\${Package} \${db:Status-Status}\n`]).split('\n');
  const missing = names.filter((name) => !known.includes(`${name} installed`));
  if (missing.length === 0) return;
  process.stderr.write(`installing ${missing.join(' ')}\n`);
  // Debian starts the servers that it installs, unless this program forbids it.
  const policy = '/usr/sbin/policy-rc.d';
  const hadPolicy = existsSync(policy);
  if (hadPolicy) renameSync(policy, `${policy}.saved`);
  writeFileSync(policy, '#!/bin/sh\nexit 101\n', { mode: 0o755 });
  try {
    run('apt-get', ['update', '-qq']);
    run('apt-get', ['install', '-y', '-qq', '--no-install-recommends', ...missing]);
  } finally {
    if (hadPolicy) renameSync(`${policy}.saved`, policy);
    else rmSync(policy);
  }
}

/** Returns the address of the Debian mirror that apt uses. */
export function findMirror() {
  const query = ['indextargets', '--format', '$(REPO_URI)', 'Label: Debian'];
  if (run('apt-get', query) === '') run('apt-get', ['update', '-qq']);
  return run('apt-get', query).split('\n')[0] ?? '';
}

/**
 * Fetches lists of packages into `work`, so that the system's apt never learns of the suite or the architecture.
 * Returns the options with which apt uses these lists, and takes no package for installed.
 *
 * @param {string} work
 * @param {string} suite
 * @param {string} [architecture] Debian's name; the default is this machine's.
 */
export function openApt(work, suite, architecture) {
  mkdirSync(join(work, 'lists/partial'), { recursive: true });
  const keyring = '/usr/share/keyrings/debian-archive-keyring.gpg';
  const source = `deb [signed-by=${keyring}] ${findMirror()} ${suite} main\n`;
  writeFileSync(join(work, 'sources.list'), source);
  const options = [
    `Dir::Etc::SourceList=${work}/sources.list`,
    'Dir::Etc::SourceParts=-',
    `Dir::State::Lists=${work}/lists`,
    'Dir::State::status=/dev/null',
    `Dir::Cache=${work}`,
    'Acquire::Retries=3',
    ...(architecture
      ? [`APT::Architecture=${architecture}`, `APT::Architectures=${architecture}`]
      : []),
  ].flatMap((option) => ['-o', option]);
  run('apt-get', [...options, 'update'], work);
  return options;
}

/** @param {string[]} names @param {string} suite @param {string} work @param {string} target */
function extractPackages(names, suite, work, target) {
  const options = openApt(work, suite);
  run('apt-get', [...options, 'download', ...names], work);
  for (const archive of readdirSync(work).filter((name) => name.endsWith('.deb')))
    run('dpkg-deb', ['--extract', archive, target], work);
}

/** @param {string[]} names @param {string} folder */
function unpackWithLibraries(names, folder) {
  const [work, tree] = [join(folder, 'apt'), join(folder, 'tree')];
  extractPackages(names, 'bookworm', work, tree);
  rmSync(work, { recursive: true });
  const find = (/** @type {string[]} */ ...tests) =>
    run('find', [tree, '-type', 'f', ...tests])
      .trim()
      .split('\n');
  const libraries = [...new Set(find('-name', '*.so*').map(dirname))].join(':');
  mkdirSync(join(folder, 'bin'), { recursive: true });
  for (const path of find('-executable', '!', '-path', '*/etc/*')) {
    const script = `#!/bin/sh\nLD_LIBRARY_PATH='${libraries}' exec '${path}' "$@"\n`;
    writeFileSync(join(folder, 'bin', basename(path)), script, { mode: 0o755 });
  }
}

/** @param {string[]} names @param {string} folder */
function unpackUnstable(names, folder) {
  const work = join(folder, 'apt');
  extractPackages(names, 'unstable', work, '.');
  mkdirSync(join(work, 'usr/sbin'), { recursive: true });
  mkdirSync(join(folder, 'bin'), { recursive: true });
  run('cp', ['-al', 'usr/bin/.', 'usr/sbin/.', '../bin'], work);
  rmSync(work, { recursive: true });
}

/**
 * Does nothing if the tool was completely installed with the same pins.
 *
 * @param {string} name
 * @param {Tool} tool
 */
export function installTool(name, { conda, unstable, unpacked }, cache = TOOLS_CACHE) {
  const folder = join(cache, name);
  // conda writes the folder's path into programs, so a complete folder cannot be renamed into place.
  const stamp = join(folder, '.complete');
  const pins = JSON.stringify({ conda, unstable, unpacked });
  if (existsSync(stamp) && readFileSync(stamp, 'utf8') === pins) return;
  process.stderr.write(`installing ${name} in ${folder}\n`);
  rmSync(folder, { recursive: true, force: true });
  if (unpacked) unpackWithLibraries(unpacked, folder);
  else run('micromamba', ['create', '-y', '-q', '-p', folder, '-c', 'conda-forge', ...conda]);
  if (unstable) unpackUnstable(unstable, folder);
  writeFileSync(stamp, pins);
}

/** Debian's Linux 6.1, without modules. test/kernels/verifier.test.ts boots it. */
export const OLDEST_KERNEL = join(TOOLS_CACHE, 'linux-6.1/vmlinuz');

/** The cloud flavour is the smallest. Its package name has an ABI number, which the meta-package tracks. */
function installOldestKernel() {
  if (process.arch !== 'x64' || existsSync(OLDEST_KERNEL)) return;
  const folder = dirname(OLDEST_KERNEL);
  process.stderr.write(`installing Linux 6.1 in ${folder}\n`);
  const download = () => {
    rmSync(folder, { recursive: true, force: true });
    mkdirSync(folder, { recursive: true });
    const versions = run('apt-cache', ['show', 'linux-image-cloud-amd64']);
    const release = /^Depends: linux-image-(6\.1\.\S+)/m.exec(versions)?.[1];
    if (release === undefined) throw new Error('apt has no Linux 6.1: use Debian 12');
    run('apt-get', ['-o', 'Acquire::Retries=3', 'download', `linux-image-${release}`], folder);
    const extract = 'dpkg-deb --fsys-tarfile *.deb | tar -xO --occurrence "$0" >partial; rm *.deb';
    run('sh', ['-ec', extract, `./boot/vmlinuz-${release}`], folder);
  };
  try {
    download();
  } catch {
    // Mirrors drop superseded kernels, so stale package lists can name one that is gone.
    run('apt-get', ['update', '-qq']);
    download();
  }
  renameSync(join(folder, 'partial'), OLDEST_KERNEL);
}

/** Exits if something cannot be installed. */
export function installTools({ isForRelease = false } = {}) {
  try {
    if (process.getuid?.() !== 0) throw new Error('run the command as root');
    for (const program of ['apt-get', 'micromamba'])
      if (spawnSync(program, ['--version']).status !== 0)
        throw new Error(`${program} is missing: use Debian 12 with micromamba`);
    installPackages(`${PACKAGES} ${isForRelease ? RELEASE_PACKAGES : ''}`.trim().split(/\s+/));
    installOldestKernel();
    for (const [name, tool] of Object.entries(TOOLS))
      if (isForRelease || !tool.isForRelease) installTool(name, tool);
  } catch (error) {
    const { message } = /** @type {Error} */ (error);
    process.stderr.write(`cannot install the programs of the tests: ${message.trimEnd()}\n`);
    process.exit(1);
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url))
  installTools({ isForRelease: process.argv.includes('--release') });
