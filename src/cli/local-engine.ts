import { type StdioOptions, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { closeSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import * as z from 'zod';
import { parseJson } from '../base/json.ts';
import { type CliError, toolFailed } from './error.ts';

/** An engine that takes longer to tell its version counts as absent. */
const PROBE_MS_MAX = 20_000;
/** Only the end of a longer output is kept. */
const OUTPUT_CHARS_MAX = 1 << 20;

/** These variables could send a build to the swarm, or change its platform. */
const REDIRECTING = [
  'DOCKER_HOST',
  'DOCKER_CONTEXT',
  'DOCKER_DEFAULT_PLATFORM',
  'BUILDX_BUILDER',
] as const;
const TLS_VARIABLES = ['DOCKER_TLS', 'DOCKER_TLS_VERIFY', 'DOCKER_CERT_PATH'] as const;

const contextSchema = z.object({
  Name: z.string(),
  Current: z.boolean(),
  DockerEndpoint: z.string(),
});
const named = z.object({ Name: z.string() });
const versionSchema = z.object({
  Server: z.object({ Platform: named.nullish(), Components: z.array(named).nullish() }),
});
const imageSchema = z.object({
  Id: z.string(),
  Created: z.string().nullish(),
  Os: z.string().default(''),
  Architecture: z.string().default(''),
  Config: z.unknown().optional(),
  RootFS: z.object({ Layers: z.array(z.string()).nullish() }),
});

/** With containerd's store `Id` is the digest of a manifest or an index, so only that engine can use it. */
export type BuiltImage = z.output<typeof imageSchema>;

export interface RunOptions {
  readonly env?: NodeJS.ProcessEnv;
  readonly input?: string | undefined;
  /** By default both streams are collected. A number is the descriptor that gets one instead. */
  readonly stdout?: number | undefined;
  readonly stderr?: number | undefined;
  /** This function reads standard output, which is then not collected. It must not reject. */
  readonly read?: (output: Readable) => Promise<void>;
  readonly timeoutMs?: number;
}

/** Runs the user's `docker` or `podman`, always with one engine. */
export class LocalEngine {
  readonly program: 'docker' | 'podman';
  /** Messages use this name, such as `docker (context default)`. */
  readonly name: string;
  /** The value of `SHOAL_BUILDER` that selects this engine. */
  readonly selector: string;
  readonly #env: NodeJS.ProcessEnv;
  readonly #signal: AbortSignal;

  private constructor(
    program: LocalEngine['program'],
    name: string,
    selector: string,
    env: NodeJS.ProcessEnv,
    signal: AbortSignal,
  ) {
    this.program = program;
    this.name = name;
    this.selector = selector;
    this.#env = env;
    this.#signal = signal;
  }

  /**
   * Finds the engine that `SHOAL_BUILDER` names, or else the first that answers on this machine. Docker's own settings
   * often point at the swarm, so a remote endpoint is never tried, and an agent is never taken for an engine.
   *
   * @param signal Ends the engine's commands.
   * @throws CliError CLI_TOOL_FAILED with the reason for each engine.
   */
  static async find(env: NodeJS.ProcessEnv, signal: AbortSignal): Promise<LocalEngine> {
    const reasons = new Set<string>();
    for await (const engine of LocalEngine.#candidates(env, signal)) {
      const reason = await engine.#findFault();
      if (reason === undefined) return engine;
      reasons.add(reason);
    }
    const remedy = env['SHOAL_BUILDER']?.trim()
      ? "set SHOAL_BUILDER to docker, podman, a docker context or an engine's URL, or unset it"
      : 'start Docker or podman on this machine, or name another engine in SHOAL_BUILDER';
    throw toolFailed(
      'docker',
      `no container engine was found (${[...reasons].join('; ')}): ${remedy}`,
    );
  }

  /** Returns the engine that a value of `SHOAL_BUILDER` names, without checking that it responds. */
  static open(selector: string, given: NodeJS.ProcessEnv, signal: AbortSignal): LocalEngine {
    return selector.toLowerCase() === 'podman'
      ? new LocalEngine('podman', 'podman', 'podman', withoutRedirection(given, ''), signal)
      : LocalEngine.#openDocker(selector, given, signal);
  }

  static #openDocker(selector: string, given: NodeJS.ProcessEnv, signal: AbortSignal): LocalEngine {
    const env = withoutRedirection(given, selector);
    const [name, variable] = selector.includes('://')
      ? [selector, 'DOCKER_HOST']
      : [`context ${selector}`, 'DOCKER_CONTEXT'];
    return new LocalEngine(
      'docker',
      `docker (${name})`,
      selector,
      { ...env, [variable]: selector },
      signal,
    );
  }

  static async *#candidates(
    given: NodeJS.ProcessEnv,
    signal: AbortSignal,
  ): AsyncGenerator<LocalEngine> {
    const chosen = given['SHOAL_BUILDER']?.trim().replace(/^\//, 'unix:///') ?? '';
    const open = (selector: string) => LocalEngine.open(selector, given, signal);
    // The word `docker` selects any local Docker engine, unless a context of that name responds.
    if (chosen !== '') yield open(chosen);
    if (chosen !== '' && chosen.toLowerCase() !== 'docker') return;

    const { DOCKER_HOST: host = '', DOCKER_CONTEXT: current } = given;
    if (host.startsWith('unix://')) yield open(host);
    const listed = await new LocalEngine(
      'docker',
      'docker',
      '',
      withoutRedirection(given, ''),
      signal,
    ).run(['context', 'ls', '--format', '{{json .}}'], { timeoutMs: PROBE_MS_MAX });
    const rank = ({ Name, Current }: z.output<typeof contextSchema>) =>
      [Name === current, Current, Name === 'default', true].indexOf(true);
    const contexts = listed.stdout
      .split('\n')
      .flatMap((line) => contextSchema.safeParse(parseJson(line)).data ?? [])
      .filter(({ DockerEndpoint }) => DockerEndpoint.startsWith('unix://'))
      .toSorted((a, b) => rank(a) - rank(b));
    for (const { Name } of contexts) yield LocalEngine.#openDocker(Name, given, signal);
    if (chosen === '') yield open('podman');
    // The error then also says why docker has listed nothing.
    if (!listed.isOk) yield open('default');
  }

  async #findFault(): Promise<string | undefined> {
    const ended = await this.run(['version', '--format', '{{json .}}'], {
      timeoutMs: PROBE_MS_MAX,
    });
    if (!ended.isInstalled) return `${this.program} is not installed`;
    if (!ended.isOk) return `${this.name}: ${lastLine(ended)}`;
    const { Platform, Components } =
      versionSchema.safeParse(parseJson(ended.stdout)).data?.Server ?? {};
    // An agent with an engine reports that engine's platform, and itself as a component.
    const isAgent = [Platform, ...(Components ?? [])].some((one) => one?.Name === 'Shoal');
    return isAgent ? `${this.name} is a swarm` : undefined;
  }

  /** @returns `undefined` if the engine has no such image. */
  async inspect(image: string): Promise<BuiltImage | undefined> {
    // All engines print an array by default. With `--format '{{json .}}'` only podman 4.3 does.
    const ended = await this.run(['image', 'inspect', '--', image]);
    if (/no such image|image not known/i.test(ended.stderr)) return undefined;
    const [data] = z.array(imageSchema).safeParse(parseJson(ended.stdout)).data ?? [];
    if (data === undefined) throw this.failure(`cannot inspect ${image}: ${lastLine(ended)}`);
    return data;
  }

  async tag({ Id }: BuiltImage, name: string): Promise<void> {
    const ended = await this.run(['tag', '--', Id, name]);
    if (!ended.isOk) throw this.failure(`cannot name the image ${name}: ${lastLine(ended)}`);
  }

  failure(message: string): CliError {
    return toolFailed(this.program, `${this.name} ${message}`);
  }

  /** Rejects only if the signal aborts. */
  async run(args: readonly string[], options: RunOptions = {}) {
    const { input, stdout = 'pipe', stderr = 'pipe', timeoutMs: timeout } = options;
    const stdin = input === undefined ? undefined : openText(input);
    const stdio: StdioOptions = [stdin ?? 'ignore', stdout, stderr];
    const env = { ...this.#env, ...options.env };
    const child = spawn(this.program, args, { env, stdio, timeout, signal: this.#signal });
    if (stdin !== undefined) closeSync(stdin);
    const output = { stdout: '', stderr: '' };
    const reading = child.stdout && options.read?.(child.stdout);
    for (const name of reading ? (['stderr'] as const) : (['stdout', 'stderr'] as const))
      child[name]?.setEncoding('utf8').on('data', (text: string) => {
        output[name] = (output[name] + text).slice(-OUTPUT_CHARS_MAX);
      });
    const end = await new Promise<number | null | NodeJS.ErrnoException>((resolve) =>
      child.once('error', resolve).once('close', resolve),
    );
    await reading;
    this.#signal.throwIfAborted();
    const error = end instanceof Error ? end : undefined;
    return {
      isOk: end === 0,
      isInstalled: error?.code !== 'ENOENT',
      stdout: output.stdout,
      stderr: error?.message ?? output.stderr,
    };
  }
}

function withoutRedirection(given: NodeJS.ProcessEnv, selector: string): NodeJS.ProcessEnv {
  const env = { ...given };
  for (const name of REDIRECTING) delete env[name];
  if (!selector.startsWith('tcp://')) for (const name of TLS_VARIABLES) delete env[name];
  return env;
}

/** Node's pipes are sockets, which podman cannot open as `/dev/stdin`. */
function openText(text: string): number {
  const path = join(tmpdir(), `shoal-input-${randomUUID()}`);
  writeFileSync(path, text, { flag: 'wx', mode: 0o600 });
  try {
    return openSync(path, 'r');
  } finally {
    rmSync(path);
  }
}

export const lastLine = ({ stderr }: { readonly stderr: string }) =>
  stderr.trim().split('\n').at(-1) || 'no answer';

export const platformOf = ({ Os, Architecture }: BuiltImage) => `${Os}/${Architecture}`;
