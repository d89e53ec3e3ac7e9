import { randomUUID } from 'node:crypto';
import { lookup } from 'node:dns/promises';
import type { Duplex } from 'node:stream';
import { parseHostPort } from '../base/host-port.ts';
import { PendingSocket } from '../base/io/pending-socket.ts';
import { timeoutSignal } from '../base/io/timeout-signal.ts';
import { formatSshAddress, SOCKET_DEFAULT } from '../cli/client/address.ts';
import { AgentClient } from '../cli/client/agent-client.ts';
import { useDialer } from '../cli/client/dialer.ts';
import type { InfoJson } from '../cli/client/docker-json.ts';
import { joinSession, SshConnection, type SshExit, type SshSettings } from '../cli/client/ssh.ts';
import { awaitGreeting } from '../cli/client/ssh-tunnel.ts';
import { formatDestination, type SshDestination } from '../cli/client/ssh-words.ts';
import { CliError, toolFailed } from '../cli/error.ts';
import { findings } from '../health/diagnose/index.ts';
import { formatProblem } from '../model/problem-texts.ts';
import { findNatAddress } from './core/addresses.ts';
import type { AgentFacts, EnginePackage, SurveyedHost } from './core/checks.ts';
import type { Package } from './package.ts';
import * as scripts from './scripts.ts';
import {
  parseDialledHost,
  parseFacts,
  parseProbes,
  type SetupFacts,
  type SetupProbe,
} from './wire/facts.ts';

const STEP_MS_MAX = 600_000;
const SURVEY_MS_MAX = 60_000;
const UPLOAD_MS_MAX = 6 * 3_600_000;
const CHUNK_BYTES = 256 << 10;
const CAUSE_CHARS_MAX = 400;

const failed = (message: string) => toolFailed('ssh', message);

/** A host on which ssh gives root, directly or through sudo. Each error names the host. */
export class Host implements SurveyedHost {
  readonly destination: SshDestination;
  readonly name: string;
  /** This client reaches the agent of any release, so it does not use `shoal dial-stdio`. */
  readonly client: AgentClient;
  facts: SetupFacts = parseFacts('');
  agent: AgentFacts | undefined;
  /** Set by `detectNat` if ssh has dialled an address that the host does not have. */
  natAddress: string | undefined;
  readonly #ssh: SshConnection;
  readonly #settings: SshSettings;

  private constructor(destination: SshDestination, settings: SshSettings) {
    this.destination = destination;
    this.name = formatDestination(destination);
    this.#settings = settings;
    this.#ssh = new SshConnection(destination, settings);
    const address = formatSshAddress(destination);
    useDialer(address, {
      connect: () => new PendingSocket(this.#dial()),
      explain: (error) =>
        error instanceof CliError
          ? error.message
          : `the agent on ${this.name} does not answer: see 'journalctl -u shoal' there`,
    });
    this.client = new AgentClient(address);
  }

  /** Logs in and looks at the host, without changing it. */
  static async survey(destination: SshDestination, settings: SshSettings): Promise<Host> {
    const host = new Host(destination, settings);
    host.facts = parseFacts(await host.#run('the check', scripts.SURVEY, SURVEY_MS_MAX));
    if (host.facts.isAgentRunning) await host.askAgent();
    return host;
  }

  /** The id is empty unless the host is a member of a swarm. */
  get nodeId(): string {
    return this.agent?.nodeId ?? '';
  }

  /** The value of `SHOAL_HOST` that leads to the host's agent. */
  get url(): string {
    const { socket } = this.facts;
    return formatSshAddress(this.destination) + (socket === SOCKET_DEFAULT ? '' : socket);
  }

  async detectNat(): Promise<void> {
    const name = parseDialledHost(await this.#ssh.readConfiguration());
    // Behind a jump host, the name need not resolve on this machine.
    const found = name ? await lookup(name, { all: true, family: 4 }).catch(() => []) : [];
    this.natAddress = findNatAddress(
      this.facts,
      found.map(({ address }) => address),
    );
  }

  /** @param targets Each is `ADDRESS:PORT`. @param greeting A target that does not send this counts as lost. */
  async probe(targets: readonly string[], greeting?: string): Promise<SetupProbe[]> {
    const parsed = targets.flatMap((text) => parseHostPort(text) ?? []);
    if (parsed.length === 0) return [];
    const script = scripts.probeScript(parsed, greeting);
    return parseProbes(await this.#run('the probe', script, SURVEY_MS_MAX));
  }

  /** Runs `work` while the host's control port sends a random greeting, by which probes recognize the host. */
  async whileListening<Result>(work: (greeting: string) => Promise<Result>): Promise<Result> {
    const greeting = randomUUID();
    const session = await this.#ssh.start(scripts.asRoot(scripts.listenScript(greeting)));
    try {
      await Promise.race([awaitGreeting(session.stdout, scripts.LISTENING), session.exit]);
      return await work(greeting);
    } finally {
      session.stdout.resume();
      session.stdin.end();
      await session.exit;
    }
  }

  /** Uploads a package, unless an earlier run has done that. @param onBytes Gets the size of each piece. */
  async stage(one: Package, onBytes: (bytes: number) => void): Promise<void> {
    const { bytes, sha256 } = await one.pack();
    const path = scripts.stagedPath(one, sha256);
    if (this.facts.staged.includes(path)) {
      // The configuration may have changed since.
      await this.#run('the validation', scripts.validateScript(one, path), UPLOAD_MS_MAX);
      return onBytes(bytes.length);
    }
    async function* pieces() {
      for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
        yield bytes.subarray(at, at + CHUNK_BYTES);
        onBytes(Math.min(CHUNK_BYTES, bytes.length - at));
      }
    }
    await this.#run('the upload', scripts.stageScript(one, sha256), UPLOAD_MS_MAX, pieces());
  }

  /** Starts the agent of a staged package, in place of the one that runs. */
  async install(one: Package): Promise<void> {
    const script = scripts.installScript(one, (await one.pack()).sha256);
    await this.#run('the installation', script, STEP_MS_MAX);
  }

  async installLibrary(name: string): Promise<void> {
    await this.#run(`the installation of ${name}`, scripts.libraryScript(name), STEP_MS_MAX);
  }

  async installNftables(): Promise<void> {
    await this.#run('the installation of nftables', scripts.NFTABLES, STEP_MS_MAX);
  }

  async installEngine(engine: EnginePackage): Promise<void> {
    await this.#run(
      `the installation of ${engine.name}`,
      scripts.engineScript(engine),
      STEP_MS_MAX,
    );
  }

  /**
   * The request, and with it the token, travels on the standard input of ssh.
   *
   * @param rollout Its time limit applies to a join that goes on after the API's own, as on a slow host.
   */
  async enterSwarm(
    verb: 'init' | 'join',
    request: object,
    rollout: { waitFor(look: () => Promise<string | undefined>): Promise<unknown> },
  ): Promise<void> {
    await this.askAgent();
    // An agent goes on trying after a timeout or an interruption, perhaps with another token or address.
    if (this.agent?.state === 'joining') await this.client.call('POST', '/swarm/leave');
    if (this.agent?.state === 'active') return;
    try {
      await this.client.call('POST', `/swarm/${verb}`, { ListenAddr: '0.0.0.0', ...request });
    } catch (error) {
      if (!(error instanceof CliError) || error.code !== 'CLI_REFUSED') throw error;
      const refusal = `${this.name}: ${error.message}`;
      if ((await this.askAgent()) === 'inactive') throw failed(refusal);
      await rollout.waitFor(async () =>
        (await this.askAgent()) === 'joining' ? refusal : undefined,
      );
      if (this.agent?.state === 'joining') throw failed(refusal);
    }
    if ((await this.askAgent()) !== 'active')
      throw failed(`${this.name} has not joined the swarm: see 'journalctl -u shoal' there`);
  }

  /** Has the agent compare a scratch namespace with the host. Returns what tasks would not reach, with the remedies. */
  async checkEgress(): Promise<string[]> {
    try {
      const response = await this.client.call('POST', '/shoal/v1/diagnose/egress', {});
      const found = findings.safeParse(response).data;
      return found?.map(formatProblem) ?? ['egress was not checked: the response is malformed'];
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      return [`egress was not checked: ${error.message}`];
    }
  }

  /** Returns the report of `shoal doctor`, and whether it is free of failures. */
  async doctor(): Promise<{ text: string; isWell: boolean }> {
    const { code, stdout, stderr } = await this.#exchange('doctor', scripts.DOCTOR, STEP_MS_MAX);
    return { text: stdout || stderr, isWell: code === 0 };
  }

  /** Returns this host's connection, or a new one with the same ssh options for another destination. */
  sshTo(destination: SshDestination): SshConnection {
    return destination === this.destination
      ? this.#ssh
      : new SshConnection(destination, this.#settings);
  }

  /** Refreshes `agent`. */
  async askAgent(): Promise<AgentFacts['state']> {
    const { Name, Swarm } = (await this.client.get('/info')) as InfoJson & {
      Name: string;
      Swarm: { Error?: string };
    };
    // A member that is starting is pending too, but gives no reason.
    const isJoining = Swarm.LocalNodeState === 'pending' && Boolean(Swarm.Error);
    this.agent = {
      name: Name,
      state: isJoining ? 'joining' : Swarm.LocalNodeState,
      nodeId: Swarm.NodeID,
      isManager: Swarm.ControlAvailable,
      managerAddresses: (Swarm.RemoteManagers ?? []).map(({ Addr }) => Addr),
    };
    return this.agent.state;
  }

  async #dial(): Promise<Duplex> {
    const session = await this.#ssh.start(scripts.asRoot(scripts.RELAY));
    const ended = session.exit.then(() => Promise.reject(new Error('the relay has ended')));
    await Promise.race([awaitGreeting(session.stdout, scripts.BEGIN), ended]);
    return joinSession(session);
  }

  async #run(step: string, script: string, limitMs: number, input?: AsyncIterable<Buffer>) {
    const { code, stdout, stderr } = await this.#exchange(step, script, limitMs, input);
    if (code === 0) return stdout;
    throw failed(`${step} failed on ${this.name}: ${describeCause({ code, stderr })}`);
  }

  async #exchange(step: string, script: string, limitMs: number, input?: AsyncIterable<Buffer>) {
    const signal = timeoutSignal(limitMs);
    const result = await this.#ssh
      .run(scripts.asRoot(script), { signal, ...(input && { input }) })
      .catch((error) => {
        if (!signal.aborted) throw error;
        throw failed(
          `${step} did not finish on ${this.name} within ${limitMs / 1000} s: try again`,
        );
      });
    const at = result.stdout.indexOf(scripts.BEGIN);
    if (at >= 0) return { ...result, stdout: result.stdout.slice(at + scripts.BEGIN.length) };
    const remedy = adviseOnLogin(this.destination, result.stdout);
    throw failed(`${this.name} cannot run commands as root (${describeCause(result)}): ${remedy}`);
  }
}

/** Returns the remedy for a login that gave no root shell. @param said What the host has printed instead. */
export function adviseOnLogin(destination: SshDestination, said: string): string {
  // The forced command that cloud-init puts on root's key names the image's user, or NONE.
  const [, user] = /login as the user "?(\w[\w.-]{0,31})"? rather/.exec(said) ?? [];
  if (user !== undefined && user !== 'NONE')
    return `name the host as ${formatDestination({ ...destination, user })}`;
  const root = user === undefined && destination.user !== 'root' ? 'as root, or ' : '';
  return `log in ${root}as a user who may use sudo without a password and without a terminal`;
}

/** Some images of clouds refuse root with a sentence on the standard output. */
export function describeCause({
  code,
  stderr,
  stdout = '',
}: SshExit & { stdout?: string }): string {
  const text = (stderr.trim() || stdout.trim()).replaceAll(/\s+/g, ' ');
  return text.slice(-CAUSE_CHARS_MAX) || `exit code ${code}`;
}
