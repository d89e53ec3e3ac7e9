/** Writes what is needed to find the cause of a failure without repeating the run. */
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatTime, type Observations } from './checkers.ts';
import { HOSTS } from './names.ts';
import type { Site } from './site.ts';

/** The commands that need a manager only print an error on a worker. */
export const SURVEY = `set +e; exec 2>&1
  show() { echo "# $*"; timeout 15 "$@"; }
  show shoal status --brief
  show shoal node ls
  show shoal volume ls
  show sh -c 'shoal service ps --no-trunc $(shoal service ls -q)'
  show sh -c 'shoal history --all | tail -300'
  show shoal status --all
  show ip address
  show ip route
  show nft list ruleset
  show ps -eo pid,stat,rss,lstart,cgroup:50,args
  show df /
  show find /run/shoal /var/lib/shoal -name images -prune -o -type f -print
  show docker ps -a
  show sh -c 'for id in $(docker ps -aq -f label=com.docker.swarm.task.id); do echo "## $id"; docker logs -t --tail 100 $id; done'
  exit 0`;

/** Without a folder it writes nothing. */
export class RunLogs {
  readonly #folder: string | undefined;

  constructor(folder: string | undefined) {
    this.#folder = folder;
  }

  /** Appends at once, so a file can be read during the run, and outlasts a kill. */
  add(file: 'steps' | 'commands' | 'problems', text: string): void {
    this.#write(file, `${formatTime(Date.now())} ${text}`);
  }

  async addFinalState(site: Site, seen: Observations): Promise<void> {
    if (this.#folder === undefined) return;
    const requests = seen.requests.map(
      ({ startMs, endMs, probe, answer, error }) =>
        `${formatTime(startMs)} ${endMs - startMs} ms ${probe} ${answer || `FAILED ${error}`}`,
    );
    const reports = seen.reports.map(({ atMs, line }) => `${formatTime(atMs)} report ${line}`);
    const excuses = seen.excuses.map(
      ({ fromMs, untilMs, probes }) =>
        `${formatTime(fromMs)} excused until ${formatTime(Math.min(untilMs, Date.now()))}: ${probes}`,
    );
    this.#write('requests', [...requests, ...reports, ...excuses].sort().join('\n'));
    this.#write('due-times', [...seen.dueTimeOfTask].join('\n'));
    this.#write('issuer', site.pebble.output());
    const scripts = { journal: 'journalctl -q -o short-precise', state: SURVEY };
    await Promise.all(
      HOSTS.map(async (host) => {
        for (const [name, script] of Object.entries(scripts))
          this.#write(`${host}.${name}`, await site.on(host, script).catch(String));
      }),
    );
  }

  #write(file: string, text: string): void {
    if (this.#folder !== undefined) appendFileSync(join(this.#folder, file), `${text}\n`);
  }
}
