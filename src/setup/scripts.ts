// The scripts that run on a host. They need only a POSIX shell and what a distribution with systemd has.
import type { HostPort } from '../base/host-port.ts';
import { quoteWord } from '../base/shell-words.ts';
import { SOCKET_DEFAULT } from '../cli/client/address.ts';
import { SSH_KEY_VARIABLE } from '../model/access.ts';
import { type EnginePackage, LIBRARIES, type PackageFacts } from './core/checks.ts';

/** Each release has a folder of its own here, so a running agent never sees the files of another one. */
const RELEASES = '/opt/shoal-releases';
const CONFIG_FILE = '/etc/shoal/agent.json';
export const CONTROL_PORT = 2377;
/** The output before this line is that of the user's login shell. */
export const BEGIN = 'shoal-output-begins\n';

const PROGRAMS = ['ip', 'nsenter', 'tar', 'gzip', 'sha256sum'];
/** The eBPF data path needs these. */
const MODULES = ['vxlan', 'veth', 'sch_ingress', 'cls_bpf'];
const PROBE_S = 4;
const LISTEN_S_MAX = 300;

/** Makes a script run as root, and end at its first error. sudo fails at once if it wants a password. */
export function asRoot(script: string): string {
  const path = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
  const whole = `echo ${BEGIN}export PATH=${path}:$PATH LC_ALL=C; umask 022; cd /\n${script}`;
  return `sudo=; [ "$(id -u)" = 0 ] || sudo='sudo -n'
    LC_ALL=C exec $sudo sh -ec ${quoteWord(whole)} sh "$SSH_CONNECTION"`;
}

const FIND_SOCKET = `socket=$(sed -n 's/.*"socket":"\\([^"]*\\)".*/\\1/p' /run/shoal/service.json 2>/dev/null) || true`;

/** Sets `socket`, and the `pid` of the agent that listens on it. */
const FIND_AGENT = `${FIND_SOCKET}
socket=\${socket:-${SOCKET_DEFAULT}}
pid=$(ss -Hlxp src "$socket" | sed -n 's/.*pid=\\([0-9]*\\).*/\\1/p')`;

/** Joins its input and output to the agent's socket. The agent's own Node does that, wherever it is installed. */
export const RELAY = `${FIND_AGENT}
exec /proc/$pid/exe -e 'process.stdin.pipe(net.connect(process.argv[1]).on("close", () => process.stdin.destroy())).pipe(process.stdout)' "$socket"`;

export const DOCTOR = `${FIND_AGENT}
shoal doctor --socket "$socket"`;

/** Prints the lines `KEY=VALUE` that `parseFacts` reads. It changes nothing. */
export const SURVEY = `set +e
say() { printf '%s=%s\\n' "$1" "$(printf %s "$2" | tr '\\n' ' ')"; }
free() { { df -Pk "$1" || df -Pk /; } | awk 'END { print $4 }'; }
exec 2>/dev/null
say system "$(uname -s)"
say machine "$(uname -m)"
say kernel "$(uname -r)"
say bits "$(getconf LONG_BIT)"
say loader "$(ls /lib64/ld-linux-x86-64.so.2 /lib/ld-linux-aarch64.so.1)"
say cpu "$(grep -m1 -E '^(flags|Features)' /proc/cpuinfo)"
say selinux "$(cat /sys/fs/selinux/enforce)"
say uid-map "$(cat /proc/self/uid_map)"
say controllers "$(cat /sys/fs/cgroup/cgroup.controllers && echo v2 || ls /sys/fs/cgroup)"
say missing-modules "$([ -e "/lib/modules/$(uname -r)/modules.dep" ] && command -v modprobe >/dev/null &&
  for name in ${MODULES.join(' ')}; do [ -d /sys/module/$name ] || modprobe -qn $name || echo $name; done)"
say hostname "$(uname -n)"
say glibc "$(getconf GNU_LIBC_VERSION)"
say identity "$(cat /proc/sys/kernel/random/boot_id; readlink /proc/self/ns/net)"
say connection "$1"
say missing "$(for name in ${PROGRAMS.join(' ')}; do command -v $name >/dev/null || echo $name; done)"
cached=$(ldconfig -p | grep -E 'x86-64|AArch64')
say missing-libraries "$(for name in ${[...LIBRARIES.keys()].join(' ')}; do case $cached in '' | *"$name ("*) ;; *) echo $name; esac; done)"
say nft "$(if ! command -v nft >/dev/null; then echo missing; elif ! nft list tables >/dev/null; then echo broken; fi)"
say systemd "$(ls -d /run/systemd/system)"
say tun "$(ls /dev/net/tun)"
say apt "$(command -v apt-get)"
say dnf "$(command -v dnf)"
say engine "$(ls /run/docker.sock /run/podman/podman.sock)"
say dockerd "$(command -v dockerd)"
say docker-version "$([ -S /run/docker.sock ] && ! grep -q '"engine-socket"' ${CONFIG_FILE} && dockerd --version)"
say podman "$(command -v podman)"
say read-only "$(for folder in /opt /usr/local/bin; do [ ! -e $folder ] || [ -w $folder ] || echo $folder; done)"
say free-opt "$(free /opt)"
say free-data "$(free /var/lib)"
say listening "$(ss -Hlntu '( sport = :${CONTROL_PORT} or sport = :7946 or sport = :4789 )' | awk '{ sub(/.*:/, "", $5); print $5 }')"
say deb "$(dpkg-query -W -f '\${db:Status-Status}' shoal)"
say unit "$(head -n1 /etc/systemd/system/shoal.service)"
${FIND_AGENT}
say pid "$pid"
say socket "$socket"
say service "$(systemctl show -p MainPID --value shoal)"
say staged "$(ls -d ${RELEASES}/*)"
say state "$(ls /var/lib/shoal/identity/identity.json)"
say addresses "$(ip -j address show scope global)"
say default "$(ip -o route show default; ip -6 -o route show default)"`;

export const LISTENING = 'shoal: listening\n';

/** Sends `greeting` to each client of the control port, until its input ends. It reads nothing from them. */
export const listenScript = (greeting: string) => `set +e
timeout ${LISTEN_S_MAX} systemd-socket-activate -l 0.0.0.0:${CONTROL_PORT} --accept --inetd /bin/echo ${quoteWord(greeting)} >/dev/null 2>&1 &
while kill -0 $! && [ -z "$(ss -Hltn 'sport = :${CONTROL_PORT}')" ]; do sleep 0.1; done
echo ${LISTENING}cat >/dev/null
kill $!; wait`;

/**
 * Prints a line for each target with the result of a TCP connection, and the route to it.
 *
 * @param greeting Only a server that sends this line counts as reached.
 */
export function probeScript(targets: readonly HostPort[], greeting?: string): string {
  const connect = (script: string) => `timeout ${PROBE_S} bash -c '${script}' "$1" "$2" 2>&1`;
  const attempt =
    greeting === undefined
      ? `said=$(${connect(': <"/dev/tcp/$0/$1"')}); code=$?
        case $said in *refused*) code=refused; esac`
      : `[ "$(${connect(`head -c ${greeting.length} <"/dev/tcp/$0/$1"`)})" = ${quoteWord(greeting)} ]; code=$?`;
  return `set +e
probe() {
  ${attempt}
  echo "$1" $code $(ip -o route get "$1" 2>/dev/null)
}
${targets.map(({ address, port }) => `probe ${quoteWord(address)} ${port} &`).join('\n')}
wait`;
}

/** Returns the path that a package has on a host when it is ready to be installed. */
export const stagedPath = ({ format, version }: PackageFacts, sha256: string) =>
  `${RELEASES}/${version}-${sha256.slice(0, 12)}${format === 'deb' ? '.deb' : ''}`;

const APT = `DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get install -qq --no-remove --no-install-recommends \
-o DPkg::Lock::Timeout=120 -o Dpkg::Options::=--force-confold`;

/**
 * Has the package at `path` check the host's configuration, so that a value that it refuses stops no agent. A .deb without
 * Node may need a Node that apt has yet to install, so only its exit code for a wrong configuration counts.
 */
export function validateScript({ format }: PackageFacts, path: string): string {
  if (format === 'tar') return `${path}/bin/shoal agent --validate >&2`;
  return `[ ! -e ${CONFIG_FILE} ] || (
    files=$(mktemp -d ${RELEASES}/.upload-XXXXXX); trap 'rm -rf "$files"' EXIT
    dpkg-deb -x ${path} "$files"
    "$files/usr/lib/shoal/bin/shoal" agent --validate >&2 || [ $? != 2 ])`;
}

/** Reads a package from its input, and gives it its final path only after it has passed all checks. */
export function stageScript(facts: PackageFacts, sha256: string): string {
  const path = stagedPath(facts, sha256);
  const check =
    facts.format === 'deb'
      ? `mv package shoal.deb; ${APT} --simulate ./shoal.deb >&2
        ${validateScript(facts, '"$work/shoal.deb"')}; ready=shoal.deb`
      : `tar -xzf package --no-same-owner --no-same-permissions
        shoal/bin/node -e 'for (const path of process.argv.slice(1)) process.dlopen({ exports: {} }, path)' \
          $(find "$work/shoal" -mindepth 2 -name '*.node')
        ${validateScript(facts, 'shoal')}; ready=shoal`;
  return `mkdir -p ${RELEASES}; rm -rf ${RELEASES}/.upload-*
work=$(mktemp -d ${RELEASES}/.upload-XXXXXX); trap 'rm -rf "$work"' EXIT; cd "$work"
cat >package
[ "$(sha256sum <package)" = '${sha256}  -' ] || { echo 'the checksum of the upload is wrong' >&2; exit 1; }
${check}
sync -f .; mv -T $ready ${path}`;
}

/** Makes a script write nothing before its end, so that a lost connection does not interrupt it. */
const uninterrupted = (steps: string) =>
  `said=$(sh -ec ${quoteWord(steps)} 2>&1 </dev/null) || { printf '%s\\n' "$said" >&2; exit 1; }`;

/** apt keeps its recommendations: Debian has docker's CLI and AppArmor's parser among them. */
export const engineScript = ({ name, unit }: EnginePackage) =>
  uninterrupted(`if command -v apt-get >/dev/null; then
      apt-get update -qq || true; ${APT} --install-recommends ${name}
    else dnf install -qy ${name}; fi
    systemctl enable --now ${unit}`);

/** The package lists are updated only if they do not suffice. */
export const libraryScript = (name: string) =>
  uninterrupted(`if command -v apt-get >/dev/null; then
      ${APT} ${name} >/dev/null 2>&1 || { apt-get update >/dev/null 2>&1 || true; ${APT} ${name}; }
    else dnf install -qy ${name}; fi`);

/** Neither distribution enables the package's service, so the host's rules stay as they are. */
export const NFTABLES = `${libraryScript('nftables')}
nft list tables >/dev/null`;

/** Starts the staged release as the service, and deletes all others but the previous one. */
export function installScript(facts: PackageFacts, sha256: string): string {
  const path = stagedPath(facts, sha256);
  const steps =
    facts.format === 'deb'
      ? `${APT} ${path}; rm ${path}; rmdir --ignore-fail-on-non-empty ${RELEASES}`
      : `previous=$(readlink /usr/local/bin/shoal || true)
        mkdir -p /usr/local/bin; ln -sfn ${path}/bin/shoal /usr/local/bin/shoal
        ${path}/bin/shoal install
        [ "$previous" = ${path}/bin/shoal ] || for old in ${RELEASES}/*; do
          case $old/bin/shoal in ${path}/bin/shoal | "$previous") ;; *) rm -rf "$old"; esac
        done`;
  return uninterrupted(steps);
}

/** Prints a line with the agent's socket, one with the credential of this login, and the login user's `authorized_keys`. */
export const READ_KEYS = `set -e; ${FIND_SOCKET}
echo ${BEGIN}printf '%s\\n' "$socket" "\${${SSH_KEY_VARIABLE}%%:*}"
file=$HOME/.ssh/authorized_keys; [ ! -e "$file" ] || cat "$file"`;

/**
 * Reads lines that begin with `+` or `-`, and appends the rest to `authorized_keys` or removes it. A removal renames a
 * complete copy into place, so that neither a full disk nor a lost connection can truncate the file.
 */
export const EDIT_KEYS = `set -e; umask 077; export LC_ALL=C
mkdir -p "$HOME/.ssh"; file=$(readlink -f "$HOME/.ssh/authorized_keys"); true >>"$file"
while IFS= read -r edit; do
  line=\${edit#?}
  case $edit in
    +*) [ -z "$(tail -c 1 "$file")" ] || echo >>"$file"
      printf '%s\\n' "$line" >>"$file" ;;
    -*) copy=$(mktemp "$file.XXXXXX"); trap 'rm -f "$copy"' EXIT
      before=$(cksum <"$file"); cp -a "$file" "$copy"
      grep -avxF -e "$line" "$file" >"$copy" || [ $? = 1 ]
      sync "$copy"
      [ "$(cksum <"$file")" = "$before" ] || { echo "another program is changing $file" >&2; exit 1; }
      mv -f "$copy" "$file" ;;
  esac
done`;
