import { compileExtractor } from '../../base/pattern.ts';
import { formatMs } from '../core/assertions.ts';
import { type CommandOutcome, describeOutcome } from '../core/command-outcome.ts';
import { runFailure } from '../run-state.ts';
import { type CommandContext, listReplicas, retryCommand } from './retry.ts';
import { fillCommand, placeholdersOf, type VariableSpec } from './spec.ts';

const SEARCHED_CHARS_MAX = 65_536;

/**
 * A value comes from the application, and goes into shell commands and faults. Quoting cannot make it safe, because the
 * placeholder may be inside quotes or a nested shell. So it must be a word without any meaning there: no metacharacter,
 * no leading hyphen, and nothing that would begin another side of a fault.
 */
const isPlainWord = (text: string) =>
  /^[\w/][\w.:/@+-]{0,254}$/.test(text) &&
  !/-(?:service|stack|task|attachment|container|port|address):/i.test(text);

export function extractValue(stdout: string, match: string | undefined): string | undefined {
  const extract = match === undefined ? undefined : compileExtractor(match);
  const value = extract
    ? stdout.slice(0, SEARCHED_CHARS_MAX).split(/\r?\n/).map(extract).find(Boolean)
    : stdout;
  return value !== undefined && isPlainWord(value.trim()) ? value.trim() : undefined;
}

/** The variables that commands supply. */
export class SuppliedVariables {
  readonly values = new Map<string, string>();
  readonly #specs: ReadonlyMap<string, VariableSpec>;
  readonly #context: CommandContext;

  constructor(specs: ReadonlyMap<string, VariableSpec>, context: CommandContext) {
    this.#specs = specs;
    this.#context = context;
  }

  /** Whether each of these names has a value, or is not a variable. */
  areKnown(names: readonly string[]): boolean {
    return names.every((name) => this.values.has(name) || !this.#specs.has(name));
  }

  /** Evaluates these variables and those that they use, each once. Ignores other names. @throws CliError */
  async refresh(names: readonly string[], done = new Set<string>()): Promise<void> {
    const { state } = this.#context;
    for (const name of names) {
      const spec = this.#specs.get(name);
      if (spec === undefined || done.has(name)) continue;
      await this.refresh(placeholdersOf(spec.command), done.add(name));
      const value = await this.#evaluate(name, spec);
      if (value === this.values.get(name)) continue;
      this.values.set(name, value);
      const named = listReplicas(this.#context, { ...spec.command, place: 'task', target: value });
      const task = named.length === 1 ? named[0]?.name : undefined;
      const atMs = state.hasStarted ? state.now() : 0;
      state.recording.variables.push({ atMs, name, value, ...(task && { task }) });
      state.progress(`${name} is ${task ?? value}`);
    }
  }

  async #evaluate(name: string, { command, match, withinMs }: VariableSpec): Promise<string> {
    const read = ({ status, stdout }: CommandOutcome) =>
      status === 'succeeded' ? extractValue(stdout, match) : undefined;
    const { outcome } = await retryCommand(
      this.#context,
      fillCommand(command, this.values),
      this.#context.state.now() + withinMs,
      (one) => read(one) !== undefined,
    );
    const value = read(outcome);
    if (value !== undefined) return value;
    throw runFailure(
      `the variable {${name}} got no value within ${formatMs(withinMs)} (${outcome.place}: ${describeOutcome(outcome)}): its command must succeed and ${match ? 'match' : 'print'} one word of letters, digits and _.:/@+-`,
    );
  }
}
