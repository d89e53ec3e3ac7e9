import { Command, type ParseOptionsResult } from 'commander';

/** Each key lists the commands that its module adds or extends. */
export type CommandModules = Readonly<
  Record<string, () => Promise<(program: ShoalCommand) => void>>
>;

export const SOCKET_FLAG = [
  '--socket <path>',
  'unix socket or URL of the agent (default: $SHOAL_SOCKET, $SHOAL_HOST, $DOCKER_HOST, /run/shoal/docker.sock or the swarm of node add)',
] as const;

/** The standard stream that `-` stands for. Binary data is never read from a terminal or written to one. */
export type DashMeaning = 'text-input' | 'binary-input' | 'text-output' | 'binary-output';

const SWITCH = /^(--[^=]+)=(?:(true|1)|false|0)$/i;

/** This command also takes docker's `--flag=true` and `--flag=false` for each flag without a value. */
export class ShoalCommand extends Command {
  /** The first argument ends this command's flags. */
  passesFlagsOn = false;

  /** The number that the action has returned, if any. */
  exitCode: number | undefined;

  /** What `acceptsDash` has declared, by argument or flag. */
  readonly dashMeanings = new Map<string, DashMeaning>();

  override createCommand(name?: string): ShoalCommand {
    return new ShoalCommand(name);
  }

  /** Adds a paragraph to the help, below the flags. */
  notes(text: string): this {
    return this.addHelpText('after', `\n${text}`);
  }

  examples(...lines: readonly string[]): this {
    return this.notes(['Examples:', ...lines].join('\n  '));
  }

  /**
   * Declares that the action handles `-` for these paths. `checkPathArguments` rejects it for all others.
   *
   * @param names Long flags and arguments, such as `--out` and `<file>`.
   */
  acceptsDash(meaning: DashMeaning, ...names: readonly string[]): this {
    for (const name of names) this.dashMeanings.set(name, meaning);
    return this;
  }

  /** @param work It may return the exit code. */
  override action(work: (...args: Parameters<Parameters<Command['action']>[0]>) => unknown): this {
    return super.action(async (...args) => {
      const result = await work.apply(this, args);
      if (typeof result === 'number') this.exitCode = result;
    });
  }

  /** The action of a command that calls an agent. It adds `--socket`, which names that agent. */
  agentAction(work: Parameters<ShoalCommand['action']>[0]): this {
    return this.option(...SOCKET_FLAG).action(work);
  }

  override passThroughOptions(passThrough = true): this {
    this.passesFlagsOn = passThrough;
    return super.passThroughOptions(passThrough);
  }

  override parseOptions(args: string[]): ParseOptionsResult {
    const operands: string[] = [];
    for (let rest = args; ;) {
      const parsed = super.parseOptions(rest);
      operands.push(...parsed.operands);
      const [, long, on] = SWITCH.exec(parsed.unknown[0] ?? '') ?? [];
      const option = this.options.find((one) => one.long === long && !one.required);
      if (long === undefined || option === undefined || findSubcommand(this, operands[0]))
        return { operands, unknown: parsed.unknown };
      const value = (on !== undefined) !== option.negate;
      this.setOptionValueWithSource(option.attributeName(), value, 'cli');
      rest = parsed.unknown.slice(1);
    }
  }
}

export const namesOf = (command: Command) => [command.name(), ...command.aliases()];

export const findSubcommand = (parent: Command, word: string | undefined) =>
  parent.commands.find((command) => namesOf(command).includes(word ?? ''));

/** Returns the command that the first words name, and the words that follow. */
export function resolveCommand(
  parent: Command,
  words: readonly string[],
): { readonly command: Command; readonly rest: readonly string[] } {
  const command = findSubcommand(parent, words[0]);
  return command ? resolveCommand(command, words.slice(1)) : { command: parent, rest: words };
}

/** Returns the words that run a command, such as `shoal service ls`. */
export const pathOf = (command: Command): string =>
  command.parent ? `${pathOf(command.parent)} ${command.name()}` : command.name();
