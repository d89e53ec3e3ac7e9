/** An ordinary user who exists only in private namespaces. The machine's accounts and devices stay unchanged. */
import { mkdirSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { scratch } from '../e2e/support/lab.ts';
import { must, run, start, type Teardown } from '../e2e/support/process.ts';
import { until } from './until.ts';

export const USER_ID = 54_321;
export const FIRST_SUBORDINATE_ID = 700_000;
const TIMEOUT_MS = 240_000;

/**
 * The checkout and Node may be in root's home, so they are mounted under /mnt, with the libraries that conda's Node
 * finds beside itself. The home directory has a space in its name, and the machine has an agent configuration that only
 * root can read.
 */
const BOOT = `umask 022; mount -t tmpfs -o mode=755 stage "$0"; cd "$0"
  mkdir shoal bin lib etc work 'my home'; chown ${USER_ID}:${USER_ID} 'my home'
  mount --rbind "$1" shoal; touch bin/node; mount --bind "$2" bin/node
  [ ! -d "\${2%/*}/../lib" ] || mount --rbind "\${2%/*}/../lib" lib
  cd /; mount --rbind "$0" /mnt
  mount -t overlay -o lowerdir=/etc,upperdir=/mnt/etc,workdir=/mnt/work etc /etc
  echo 'tester:x:${USER_ID}:${USER_ID}::/mnt/my home:/bin/sh' >>/etc/passwd
  echo "$3" >/etc/subuid; echo "$3" >/etc/subgid
  mkdir -p /etc/shoal; install -m 600 /dev/null /etc/shoal/agent.json
  mount -t tmpfs -o mode=755 net /dev/net; mknod -m 666 /dev/net/tun c 10 200
  mount -t tmpfs tmp /tmp; mount -t tmpfs -o mode=755 run /run
  ip link set lo up
  sleep 3600 & echo ready; wait`;

/** Lists the user's files and processes, except zombies. */
const LEFTOVERS = `find '/mnt/my home' /tmp /run -mindepth 1 ! -path '/run/mount*'
  for process in /proc/[0-9]*; do
    [ ! -e $process/exe ] || grep -q '^Uid:.0' $process/status || cat $process/comm
  done`;

export async function createUnprivilegedUser(t: Teardown, { hasSubordinateIds = false } = {}) {
  const stage = join(scratch(t), 'stage');
  mkdirSync(stage);
  const range = hasSubordinateIds ? `tester:${FIRST_SUBORDINATE_ID}:65536` : '';
  const init = start(t, [
    ...['unshare', '--net', '--pid', '--mount-proc', '--kill-child', 'sh', '-ec', BOOT],
    ...[stage, packageRoot(), realpathSync(process.execPath), range],
  ]);
  await until('the namespaces exist', { timeoutMs: 60_000, explain: init.output }, () =>
    init.output().includes('ready\n'),
  );
  const { pid } = init.child;
  const commandOf = (script: string, id = USER_ID) => [
    ...['nsenter', `--target=${pid}`, '--mount', '--net', `--pid=/proc/${pid}/ns/pid_for_children`],
    ...['setpriv', `--reuid=${id}`, `--regid=${id}`, '--clear-groups', '--inh-caps=-all'],
    ...['env', '-i', 'HOME=/mnt/my home', 'PATH=/mnt/bin:/mnt/shoal/bin:/usr/bin:/bin'],
    ...['sh', '-ec', `cd\n${script}`],
  ];
  const options = { timeoutMs: TIMEOUT_MS };
  return {
    /** Returns the script's output, and throws if it fails. */
    sh: (script: string) => must(commandOf(script), options),
    run: (script: string) => run(commandOf(script), options),
    start: (script: string) => start(t, commandOf(script)),
    asRoot: (script: string) => must(commandOf(script, 0), options),
    listLeftovers: () => must(commandOf(LEFTOVERS, 0), options),
  };
}
