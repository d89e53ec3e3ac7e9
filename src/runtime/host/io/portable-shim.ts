/**
 * The shim for machines without a compiler: `task` supervises a task, `exec` runs a command inside one. It uses the same
 * protocol as `native/supervisor.cc`, but `sh` and util-linux instead of system calls.
 */

import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import {
  closeSync,
  constants,
  copyFileSync,
  existsSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  renameSync,
  rmSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { Socket } from 'node:net';
import { constants as osConstants } from 'node:os';
import { dirname, join } from 'node:path';
import { attempt } from '../../../base/attempt.ts';
import { startTimeOf } from '../../../base/io/process-stat.ts';
import { readOrEmpty } from '../../../base/io/read-or-empty.ts';
import { CLONE_NEWNET } from '../core/linux.ts';
import { type PortableScripts, portableScriptsOf, shQuote } from '../core/portable-script.ts';
import { decodePlan } from '../wire/plan.ts';
import { LineCutter, LogWriter } from './log-writer.ts';
import { killProcess, type ProcessId } from './process.ts';

/** Descriptor of the pipe to the agent. */
const AGENT = 3;
const COPIED_RECORDS = ['task.json', 'prepared', 'started'];
const EXIT_SHIM = 125;
const EXIT_KILLED = 137;
const EXIT_TERMINATED = 143;
/** How long a SIGTERM applies; see `native/supervisor.cc`. */
const TERMINATION_MS = 120_000;
const FOLDER_CHECK_MS = 10_000;
const PLAN_BYTES_MAX = 64 * 1024 * 1024;
const { O_RDONLY, O_RDWR, O_WRONLY, O_NONBLOCK } = constants;

function readAll(size: number): Buffer {
  const bytes = Buffer.alloc(size);
  for (let done = 0; done < size;) {
    const got = readSync(AGENT, bytes, done, size - done, null);
    if (got === 0) process.exit(EXIT_SHIM);
    done += got;
  }
  return bytes;
}

function readScripts(): PortableScripts {
  const size = readAll(4).readUInt32LE();
  if (size > PLAN_BYTES_MAX) refuse('the plan is too large');
  const records = decodePlan(readAll(size));
  const scripts = records === undefined ? undefined : portableScriptsOf(records);
  return scripts ?? refuse('the plan is malformed');
}

function answer(text: string): void {
  // The agent may have exited.
  attempt(() => writeSync(AGENT, `${text}\n`));
}

function refuse(why: string): never {
  answer(`E ${why}`);
  process.exit(EXIT_SHIM);
}

function exitCodeOf(code: number | null, signal: NodeJS.Signals | null): number {
  return code ?? 128 + (signal === null ? 0 : osConstants.signals[signal]);
}

const joinCgroups = (scripts: PortableScripts) =>
  scripts.cgroups.map((path) => `echo 0 > ${shQuote(path)} || exit ${EXIT_SHIM}\n`).join('');

class Supervisor {
  readonly #scripts: PortableScripts;
  readonly #log: LogWriter | undefined;
  #life = -1;
  /** A sleeping process that keeps the task's namespaces. */
  #holder: ChildProcess | undefined;
  #run = 0;
  #child: ChildProcess | undefined;
  /** First process of the current run, once the command has started. */
  #first: ProcessId | undefined;
  #waitingSignal = 0;
  #isEnding = false;
  #isKilled = false;
  #terminatingUntilMs = 0;
  #oomKills = 0;
  /** The task's folder on disk, once it has been filled from the one in memory. */
  #disk: string | undefined;

  constructor(scripts: PortableScripts) {
    this.#scripts = scripts;
    this.#log = scripts.log === undefined ? undefined : new LogWriter(scripts.folder, scripts.log);
  }

  #file(name: string): string {
    return join(this.#scripts.folder, name);
  }

  async start(): Promise<void> {
    const pipes = [this.#file('ctl'), this.#file('life')];
    if (spawnSync('mkfifo', ['-m', '600', ...pipes]).status !== 0) refuse('mkfifo failed');
    this.#life = openSync(this.#file('life'), O_RDWR | O_NONBLOCK);
    // Opened before the agent is answered, so that its first command is not lost.
    const ctl = openSync(this.#file('ctl'), O_RDWR | O_NONBLOCK);
    this.#oomKills = this.#readOomKills();
    // Contains no secrets.
    writeFileSync(this.#file('run.sh'), this.#scripts.run, { mode: 0o600 });
    const holder = await this.#startHolder();
    this.#writeFile('prepared', `${holder}\n`);
    answer(`R ${holder}`);
    closeSync(AGENT);
    process.on('SIGTERM', () => {
      this.#terminatingUntilMs = performance.now() + TERMINATION_MS;
      if (this.#child === undefined) this.#end();
    });
    const commands = new Socket({ fd: ctl, writable: false });
    // No agent can find a task without its folder.
    const parent = dirname(this.#scripts.disk?.folder ?? this.#scripts.folder);
    setInterval(() => {
      if (!existsSync(this.#file('ctl')) || !existsSync(parent)) this.#end();
    }, FOLDER_CHECK_MS);
    let text = '';
    commands.on('data', (chunk) => {
      const lines = (text + String(chunk)).split('\n');
      text = lines.pop() ?? '';
      for (const line of lines) this.#onCommand(line);
    });
  }

  async #startHolder(): Promise<string> {
    const { namespaces, hostname, setup } = this.#scripts;
    const net = (namespaces & CLONE_NEWNET) !== 0 ? ['--net'] : [];
    const unshare = ['unshare', '--mount', '--uts', '--ipc', ...net, '--propagation', 'unchanged'];
    const child = spawn('setpriv', ['--pdeathsig', 'KILL', ...unshare, 'sh', '-s'], {
      cwd: '/',
      stdio: ['pipe', 'ignore', 'ignore', 'pipe'],
    });
    this.#holder = child;
    child.on('error', () => refuse('setpriv and unshare (util-linux) are required'));
    child.stdin?.on('error', () => {});
    const name =
      hostname === ''
        ? ''
        : `hostname ${shQuote(hostname)} || echo ${shQuote(hostname)} > /proc/sys/kernel/hostname\n`;
    // The holder ignores the SIGTERM of a shutdown: its exit would kill the task.
    child.stdin?.end(`trap '' TERM\n${name}${setup}`);
    let answer = '';
    for await (const chunk of (child.stdio[3] as Socket) ?? []) {
      answer += String(chunk);
      if (answer.includes('\n')) break;
    }
    if (!answer.startsWith('R'))
      refuse(answer.replace(/^E /, '').trim() || 'creating the namespaces failed');
    const pid = child.pid ?? 0;
    child.on('exit', () => process.exit(EXIT_SHIM));
    return `${pid} ${startTimeOf(pid) ?? 0}`;
  }

  #writeFile(name: string, text: string, flush = false): void {
    for (const folder of [this.#disk ?? [], this.#scripts.folder].flat()) {
      const partial = join(folder, `${name}.partial`);
      writeFileSync(partial, text, { mode: 0o600, flush });
      renameSync(partial, join(folder, name));
    }
  }

  /** See `save_folder` in `native/supervisor.cc`. */
  #saveFolder(): void {
    const { folder, disk } = this.#scripts;
    if (disk === undefined || this.#disk !== undefined) return;
    try {
      if (!existsSync(disk.folder)) mkdirSync(disk.folder, 0o700);
      for (const name of readdirSync(folder))
        if (COPIED_RECORDS.includes(name) || name.startsWith('log.'))
          copyFileSync(this.#file(name), join(disk.folder, name));
      this.#log?.open(disk.folder);
      this.#disk = disk.folder;
      writeFileSync(this.#file('saved'), '');
    } catch {
      // The disk is full. Further output tries again.
    }
    if (this.#log !== undefined) this.#log.isFull = this.#disk === undefined;
    this.#wake();
  }

  /** The folder on disk may be only a moment old, and is discarded without these records. */
  #syncCopies(): void {
    if (this.#disk === undefined) return;
    for (const name of [...COPIED_RECORDS, '.', '..']) {
      const path = join(this.#disk, name);
      attempt(() => {
        const fd = openSync(path, 'r');
        fsyncSync(fd);
        closeSync(fd);
      });
    }
  }

  #wake(): void {
    // If the pipe is full, the agent will wake up anyway.
    attempt(() => writeSync(this.#life, '!'));
  }

  #readOomKills(): number {
    const { oomEvents } = this.#scripts;
    if (oomEvents === undefined) return 0;
    return Number(/^oom_kill (\d+)/m.exec(readOrEmpty(oomEvents))?.[1] ?? 0);
  }

  #onCommand(line: string): void {
    const [command, value = ''] = line.split(' ');
    if (command === 'go') {
      if (this.#child === undefined && Number(value) === this.#run + 1) this.#startRun();
    } else if (command === 'end') {
      this.#isEnding = true;
      if (this.#child === undefined) this.#end();
      else this.#kill();
    } else if (command === 'sig') {
      if (this.#child === undefined) return;
      if (Number(value) === osConstants.signals.SIGKILL) this.#kill();
      else if (this.#first === undefined) this.#waitingSignal = Number(value);
      else killProcess(this.#first, Number(value));
    }
  }

  #kill(): void {
    this.#isKilled = true;
    if (this.#first !== undefined) killProcess(this.#first);
    else this.#child?.kill('SIGKILL');
  }

  #end(): never {
    this.#holder?.removeAllListeners('exit');
    this.#holder?.kill('SIGKILL');
    process.exit(0);
  }

  #startRun(): void {
    this.#run += 1;
    this.#first = undefined;
    this.#isKilled = false;
    this.#waitingSignal = 0;
    const outputs =
      this.#log === undefined ? [] : ['stdout', 'stderr'].map((name) => this.#openOutput(name));
    const chain =
      joinCgroups(this.#scripts) +
      `exec 5< ${shQuote(this.#file('run.sh'))}\n` +
      `exec nsenter -t ${this.#holder?.pid} -m -u -i -n unshare --pid --mount --propagation unchanged --fork --kill-child=KILL sh /dev/fd/5\n`;
    const [out = 'ignore', err = 'ignore'] = outputs.map(({ writeFd }) => writeFd);
    const child = spawn('setpriv', ['--pdeathsig', 'KILL', 'sh', '-c', chain], {
      cwd: '/',
      stdio: ['ignore', out, err, 'pipe'],
    });
    for (const { writeFd } of outputs) closeSync(writeFd);
    this.#child = child;
    const { disk } = this.#scripts;
    if (disk) setTimeout(() => this.#child === child && this.#saveFolder(), disk.afterMs);
    let message = '';
    const report = child.stdio[3] as Socket;
    // `unshare` keeps the pipe open while the command runs, so success is reported explicitly, by `S`.
    report.on('data', (chunk) => {
      message += String(chunk);
      if (message === 'S\n') this.#onStarted(child);
    });
    const reported = new Promise<void>((resolve) => {
      report.on('end', resolve);
      report.on('close', resolve);
    });
    child.on('exit', (code, signal) => {
      void Promise.all([reported, ...outputs.map(({ ended }) => ended)]).then(() => {
        this.#conclude(exitCodeOf(code, signal), message);
      });
    });
  }

  /** Programs can reopen a FIFO through `/dev/stdout`, but not the sockets that Node would use. */
  #openOutput(stream: string): { readonly writeFd: number; readonly ended: Promise<void> } {
    const path = this.#file(`${stream}.pipe`);
    rmSync(path, { force: true });
    spawnSync('mkfifo', ['-m', '600', path]);
    const readFd = openSync(path, O_RDONLY | O_NONBLOCK);
    const writeFd = openSync(path, O_WRONLY);
    rmSync(path, { force: true });
    const socket = new Socket({ fd: readFd, writable: false });
    const cutter = new LineCutter((text, isWhole) => this.#log?.line(stream, text, isWhole));
    const ended = new Promise<void>((resolve) => {
      socket.on('data', (chunk: Buffer) => {
        if ((this.#log?.written ?? 0) > (this.#scripts.disk?.afterBytes ?? 0)) this.#saveFolder();
        cutter.push(chunk);
      });
      socket.on('error', () => socket.destroy());
      socket.on('close', () => {
        cutter.finish();
        resolve();
      });
    });
    return { writeFd, ended };
  }

  #onStarted(child: ChildProcess): void {
    // The only child of `unshare` is the first process of the PID namespace.
    const pid = Number(
      readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8').trim(),
    );
    const startTime = startTimeOf(pid);
    if (startTime === undefined) {
      this.#writeStart(child.pid ?? 0, '0');
      return;
    }
    this.#first = { pid, startTime };
    this.#writeStart(pid, startTime);
    if (this.#waitingSignal !== 0) killProcess(this.#first, this.#waitingSignal);
  }

  #writeStart(pid: number, startTime: string): void {
    this.#writeFile(
      'started',
      `${this.#run} ${pid} ${startTime} ${BigInt(Date.now()) * 1_000_000n}\n`,
    );
    this.#wake();
  }

  #conclude(code: number, message: string): void {
    const kills = this.#readOomKills();
    const failed = /^[XE](\d*) ?(.*)/.exec(message);
    // `unshare` exits with 1 when its child was killed by SIGKILL.
    const ended = this.#isKilled && code === 1 ? EXIT_KILLED : code;
    const isTerminating = performance.now() < this.#terminatingUntilMs;
    const own = isTerminating && ended === 0 ? EXIT_TERMINATED : ended;
    const exitCode = failed === null ? own : Number(failed[1] || EXIT_SHIM);
    const line = `${this.#run} ${exitCode} ${kills - this.#oomKills} ${BigInt(Date.now()) * 1_000_000n}`;
    this.#oomKills = kills;
    this.#child = undefined;
    this.#first = undefined;
    if (exitCode === 0 && this.#scripts.disk?.savesSuccess) this.#saveFolder();
    this.#writeFile('exited', `${line}\n${failed?.[2] ?? ''}\n`, exitCode === 0);
    this.#wake();
    if (exitCode === 0) this.#syncCopies();
    if (this.#isEnding || isTerminating) this.#end();
  }
}

async function runExec(): Promise<void> {
  const scripts = readScripts();
  const { target, folder, command } = scripts;
  if (scripts.hasTerminal) refuse('a terminal needs the native supervisor');
  if (target === undefined || startTimeOf(target.pid) !== target.startTime) {
    refuse('the task does not run');
  }
  const file = join(folder, `exec-${process.pid}.sh`);
  writeFileSync(file, `${command}become "$@"\n`, { mode: 0o600 });
  const chain =
    joinCgroups(scripts) +
    `exec 5< ${shQuote(file)} 3>&-\nrm -f ${shQuote(file)}\n` +
    `exec nsenter -t ${target.pid} -m -u -i -n -p setpriv --pdeathsig KILL sh /dev/fd/5\n`;
  const child = spawn('sh', ['-c', chain], { cwd: '/', stdio: 'inherit', detached: true });
  answer(`R ${child.pid} 0`);
  const agent = new Socket({ fd: AGENT });
  // The process may have exited.
  const kill = () => attempt(() => process.kill(-(child.pid ?? 0), 'SIGKILL'));
  agent.on('data', () => {});
  agent.on('error', kill);
  agent.on('close', kill);
  child.on('error', () => process.exit(EXIT_SHIM));
  child.on('exit', (code, signal) => {
    rmSync(file, { force: true });
    process.exit(exitCodeOf(code, signal));
  });
}

for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGPIPE'] as const)
  process.on(signal, () => {});
if (process.argv[2] === 'exec') await runExec();
else await new Supervisor(readScripts()).start();
