import { writeReason } from '../../../model/task-reasons.ts';
import type { PlanRecord } from '../wire/plan.ts';
import {
  MS_BIND,
  MS_NODEV,
  MS_NOEXEC,
  MS_NOSUID,
  MS_PRIVATE,
  MS_RDONLY,
  MS_REC,
  MS_REMOUNT,
  MS_SLAVE,
  RLIMITS,
} from './linux.ts';

/**
 * Translates a plan to scripts for `sh`, util-linux and coreutils, for machines without a compiler for the native shim.
 * The scripts do the same as `native/steps.cc` and `native/command.cc`, as far as these tools allow.
 */
export type PortableScripts = NonNullable<ReturnType<typeof portableScriptsOf>>;

const decoder = new TextDecoder();

/** Signals that the init process forwards. The others cannot be caught or have a meaning for the shell itself. */
const FORWARDED =
  'HUP INT QUIT USR1 USR2 PIPE ALRM TERM CONT TSTP TTIN TTOU URG WINCH IO PWR'.split(' ');

export const shQuote = (text: string) => `'${text.replaceAll("'", `'\\''`)}'`;

/**
 * A tmpfs in which mounts wait for their place. It lies in the task's folder, which later steps hide, so it is reached
 * through a descriptor, and `mount -c` keeps such a path as it is.
 */
const STAGE = '/proc/self/fd/6';

/** Shell functions used by the steps. */
const FUNCTIONS = `
fail() { echo "E $1" >&3; exit 125; }
umask 022
covers='' covered='' hidden='' staged=''
newline='
'
open_stage() {
  [ -z "$staged" ] || return 0
  mount -t tmpfs -o mode=700 shoal "$folder/hold" && mount --make-unbindable "$folder/hold" || return 1
  exec 6< "$folder/hold"
  mkdir ${STAGE}/covered && staged=1
}
open_source() {
  [ -e "$2" ] && open_stage || return 1
  if [ -d "$2" ]; then mkdir "$1"; else : > "$1"; fi
  mount -n -c "$3" "$(readlink -f "$2")" "$1"
}
is_ours() { case " $covers " in *" $(stat -c %d "$1") "*) return 0;; esac; return 1; }
bind_entries() {
  for entry in "$1"/* "$1"/.*; do
    name=\${entry##*/}
    case $name in .|..|'*'|'.*') continue;; esac
    case $hidden$newline in *"$newline$3/$name$newline"*) continue;; esac
    if [ -L "$entry" ]; then ln -s "$(readlink "$entry")" "$2/$name"; continue; fi
    if [ "$3/$name" = /dev/ptmx ] && mknod -m 666 "$2/$name" c 5 2 2>/dev/null; then continue; fi
    if [ -d "$entry" ]; then mkdir "$2/$name"; else : > "$2/$name"; fi
    mount -n -c --rbind "$entry" "$2/$name" 2>/dev/null || rm -rf "$2/$name"
  done
}
cover() {
  open_stage && mount -n -c --rbind "$1" ${STAGE}/covered || return 1
  mount -t tmpfs -o "mode=$(stat -c %a "$1"),uid=$(stat -c %u "$1"),gid=$(stat -c %g "$1"),size=64m" shoal "$1" 2>/dev/null ||
    mount -t tmpfs -o "mode=$(stat -c %a "$1"),size=64m" shoal "$1" || return 1
  covers="$covers $(stat -c %d "$1")"
  covered=$covered$newline$1
  bind_entries ${STAGE}/covered "$1" "$1"
  umount -n -c -l ${STAGE}/covered
}
make_entry() {
  if [ "$2" = d ]; then mkdir -p "$1"; else mkdir -p "\${1%/*}/" && : >> "$1"; fi
}
mount_point() {
  [ -e "$1" ] && return 0
  wanted=$(readlink -m "$1")
  above=$wanted
  while [ ! -e "$above" ]; do above=\${above%/*}; [ -n "$above" ] || above=/; done
  is_ours "$above" || cover "$above" || return 1
  make_entry "$wanted" "$2"
}
read_only() {
  mount -o remount,bind,ro "$1" || return 1
  [ "$2" = 1 ] || return 0
  cut -d ' ' -f 5 /proc/self/mountinfo | while read -r point; do
    case $point in "\${1%/}"/*) mount -o remount,bind,ro "$point" 2>/dev/null;; esac
  done
  return 0
}
cover_root() {
  mount -t tmpfs -o mode=755,size=64m shoal "$1" || return 1
  covers="$covers $(stat -c %d "$1")"
  covered=$covered$newline/
  bind_entries '' "$1" ''
  cd "$1" && pivot_root . . && umount -l . && cd /
}
detach_all() {
  grep " - $1 " /proc/self/mountinfo | cut -d ' ' -f 5 | while read -r point; do umount -l "$point" 2>/dev/null; done
  # The host may have removed a mount since it was listed.
  return 0
}
`;

function mountCommand(
  [target = '', source = '', type = '', flagText = '', data = '']: string[],
  sources: ReadonlyMap<string, string>,
): string {
  const flags = Number(flagText);
  const recursive = (flags & MS_REC) !== 0 ? 'r' : '';
  const at = shQuote(target);
  const opened = sources.get(source);
  if (opened !== undefined) return `mount -n -c --move ${opened} "$(readlink -f ${at})"`;
  const from = shQuote(source);
  if ((flags & MS_REMOUNT) !== 0) return `mount -o remount,bind,rw ${at}`;
  if ((flags & MS_BIND) !== 0) return `mount --${recursive}bind ${from} ${at}`;
  if ((flags & MS_PRIVATE) !== 0) return `mount --make-${recursive}private ${at}`;
  if ((flags & MS_SLAVE) !== 0) return `mount --make-${recursive}slave ${at}`;
  const named = Object.entries({
    ro: MS_RDONLY,
    nosuid: MS_NOSUID,
    nodev: MS_NODEV,
    noexec: MS_NOEXEC,
  });
  const options = [...named.flatMap(([name, bit]) => (flags & bit ? name : [])), data].filter(
    Boolean,
  );
  const wanted = options.length > 0 ? `-o ${shQuote(options.join(','))}` : '';
  return `mount -t ${shQuote(type)} ${wanted} ${from} ${at}`;
}

function stepCommand(
  op: string,
  values: readonly Uint8Array[],
  sources: Map<string, string>,
): string | undefined {
  const texts = values.slice(0, 4).map((value) => decoder.decode(value));
  const [first = '', second = '', third = '', fourth = ''] = texts;
  const kind = () => {
    const source = sources.get(second);
    if (source === undefined) return second;
    return `"$(if [ -d ${shQuote(source)} ]; then echo d; else echo f; fi)"`;
  };
  switch (op) {
    case 'o':
      sources.set(`@${first}`, `${STAGE}/${first}`);
      return `open_source ${STAGE}/${first} ${shQuote(second)} ${third === '1' ? '--rbind' : '--bind'}`;
    case 'm':
      return mountCommand([...texts, decoder.decode(values[4])], sources);
    case 'a':
      return `read_only ${shQuote(first)} ${second}`;
    case 'p':
      return `mount_point ${shQuote(first)} ${kind()}`;
    case 'k':
      return `{ [ -e ${shQuote(first)} ] || make_entry ${shQuote(first)} ${kind()}; }`;
    case 'f': {
      const at = shQuote(first);
      const contents = Buffer.from(values[4] ?? []).toString('base64');
      return `{ printf %s ${shQuote(contents)} | base64 -d > ${at} && chown ${third}:${fourth} ${at} && chmod ${second} ${at}; }`;
    }
    case 'w':
      return `{ printf %s ${shQuote(second)} > ${shQuote(first)}; }`;
    case 'h':
      return `hidden=$hidden$newline${shQuote(first)}`;
    case 'c':
      return `cover ${shQuote(first)}`;
    case 'q':
      return `cover_root ${shQuote(first)}`;
    case 'x':
      return `detach_all ${shQuote(first)}`;
    case 'u':
      return 'ip link set lo up';
    case 'z':
      return `{ printf '%s\\n' "$covered" | while read -r point; do [ -z "$point" ] || mount -o remount,bind,ro "$point"; done; }`;
    default:
      return undefined;
  }
}

/** Number of arguments of mandatory steps, 2 if not listed. One more makes a step optional. */
const COUNTS: Readonly<Record<string, number>> = {
  m: 5,
  f: 5,
  a: 3,
  o: 3,
  h: 1,
  c: 1,
  x: 1,
  q: 1,
  u: 1,
  z: 1,
};

/** @returns `undefined` if the plan has an unknown step. */
export function portableScriptsOf(records: readonly PlanRecord[]) {
  const settings = new Map<string, string[][]>();
  const steps: string[][] = [[], []];
  const sources = new Map<string, string>();
  let part = 0;
  for (const [op, ...values] of records) {
    const bytes = values.map((value) => Buffer.from(value));
    if (op >= 'A' && op <= 'Z') {
      settings.getOrInsertComputed(op, () => []).push(bytes.map((value) => decoder.decode(value)));
    } else if (op === 'y') part = 1;
    else {
      const command = stepCommand(op, bytes, sources);
      if (command === undefined) return undefined;
      const mayFail = bytes.length > (COUNTS[op] ?? 2);
      const about = decoder.decode(bytes[op === 'o' ? 1 : 0]);
      const line = mayFail
        ? `${command} 2>/dev/null || :`
        : `${command} || fail ${shQuote(writeReason('setUp', { what: about }))}`;
      steps[part]?.push(line);
    }
  }
  const one = (op: string) => settings.get(op)?.[0]?.[0];
  const all = (op: string) => (settings.get(op) ?? []).map(([value = '']) => value);
  const folder = one('D') ?? '';
  const before = `${FUNCTIONS}folder=${shQuote(folder)}\n`;
  const log = settings.get('L')?.[0];
  const disk = settings.get('K')?.[0];
  const target = settings.get('X')?.[0];
  const command = commandScript(settings, all, one);
  return {
    /** Sets up the task's namespaces. Contains secrets, so it is never written to a file. */
    setup: `${before}${steps[0]?.join('\n')}\necho R >&3\nexec sleep infinity </dev/null >/dev/null 2>&1 3>&- 6<&-\n`,
    /** Runs the command as the first process of a PID namespace; reports on descriptor 3 whether it started. */
    run: `${before}${steps[1]?.join('\n')}\n${runScript(command, one('I') !== '0')}`,
    /** Runs the command of `exec`. */
    command: `fail() { echo "$1" >&2; exit "$2"; }\n${command}`,
    folder,
    /** Present if `folder` is in memory; see the op `K`. */
    disk: disk && {
      folder: `${disk[0]}/${disk[1]}`,
      afterMs: 1000 * Number(disk[2]),
      afterBytes: Number(disk[3]),
      savesSuccess: disk[4] === '1',
    },
    hostname: one('H') ?? '',
    namespaces: Number(one('N') ?? 0),
    cgroups: all('G'),
    oomEvents: one('O'),
    log: log && { fileBytesMax: Number(log[0]), filesMax: Number(log[1]) },
    hasTerminal: settings.has('T'),
    target: target && { pid: Number(target[0]), startTime: target[1] ?? '' },
  };
}

/** Defines `become`, which executes the command; calls `fail MESSAGE CODE` on errors. */
function commandScript(
  settings: ReadonlyMap<string, readonly string[][]>,
  all: (op: string) => string[],
  one: (op: string) => string | undefined,
): string {
  const [name = '', ...args] = all('A');
  const env = all('E');
  const path = env.find((entry) => entry.startsWith('PATH='))?.slice(5) ?? '/usr/bin:/bin';
  const [uid = '0', gid = '0'] = settings.get('U')?.[0] ?? [];
  const groups = all('V');
  const privileges = [
    `--reuid ${uid}`,
    `--regid ${gid}`,
    groups.length > 0 ? `--groups ${groups.join(',')}` : '$no_groups',
    '--inh-caps -all',
    `--bounding-set ${capabilityList(BigInt(`0x${one('C') ?? '0'}`))}`,
    ...(one('P') === '1' ? ['--no-new-privs'] : []),
  ];
  const limits = (settings.get('R') ?? []).map(([resource = '', soft = '', hard = '']) => {
    const value = (text: string) => (text === '-1' ? 'unlimited' : text);
    return `prlimit --pid $$ --${RLIMITS[Number(resource)]}=${value(soft)}:${value(hard)} || fail ulimit 126\n`;
  });
  const score = one('S');
  const oom =
    score === undefined
      ? ''
      : `echo ${score} > /proc/self/oom_score_adj || fail oom_score_adj 126\n`;
  return `
find_program() {
  case $1 in */*) program=$1; [ -e "$1" ] || return 127; [ -f "$1" ] && [ -x "$1" ] && return 0; return 126;; esac
  code=127
  old=$IFS; IFS=:
  set -f
  for part in $2; do
    program=\${part:-.}/$1
    [ -f "$program" ] || continue
    code=126
    if [ -x "$program" ]; then IFS=$old; set +f; return 0; fi
  done
  IFS=$old; set +f
  return $code
}
${limits.join('')}${oom}cd ${shQuote(one('W') ?? '/')} || fail 'working directory' 126
find_program ${shQuote(name)} ${shQuote(path)} || {
  code=$?
  if [ $code = 127 ]; then fail ${shQuote(`exec: "${name}": executable file not found in $PATH`)} 127; fi
  fail ${shQuote(`exec: "${name}": Permission denied`)} 126
}
set -- ${args.map(shQuote).join(' ')}
umask 022
# A user namespace with a single mapped id forbids setgroups(2).
no_groups=--clear-groups
if [ -r /proc/self/setgroups ] && read -r policy </proc/self/setgroups && [ "$policy" = deny ]; then no_groups=--keep-groups; fi
become() {
  exec setpriv ${privileges.join(' ')} env -i --default-signal ${env.map(shQuote).join(' ')} "$program" "$@" 5<&-
}
`;
}

/** Lists the capabilities for `setpriv` by number, because old versions do not know the names of new ones. */
function capabilityList(bits: bigint): string {
  const kept = Array.from({ length: 64 }, (_, i) => i).filter(
    (i) => ((bits >> BigInt(i)) & 1n) === 1n,
  );
  return ['-all', ...kept.map((i) => `+cap_${i}`)].join(',');
}

function runScript(command: string, withInit: boolean): string {
  const fail = 'fail() { echo "X$2 $1" >&3; exit "$2"; }\n';
  if (!withInit) return `${fail}${command}echo S >&3\nexec 3>&- </dev/null\nbecome "$@"\n`;
  // A signal ends `wait` with a status above 128, and the command may exit before the next `wait` reads its own.
  const traps = FORWARDED.map((name) => `trap 'signalled=1; kill -${name} "$child"' ${name}`);
  // The start is reported only after the traps are set: the kernel discards a signal for which PID 1 has no handler.
  return `${fail}${command}
exec </dev/null
become "$@" 3>&- &
child=$!
exec >/dev/null 2>&1
${traps.join('\n')}
echo S >&3
exec 3>&-
while :; do
  signalled=
  wait "$child"
  code=$?
  [ -n "$signalled" ] && [ "$code" -gt 128 ] || break
done
exit $code
`;
}
