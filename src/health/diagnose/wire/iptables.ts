/** Reads the output of `iptables -S`. */

export interface RuleMatch {
  /** `-s`, `--dport`. */
  readonly option: string;
  readonly values: readonly string[];
  readonly isNegated: boolean;
  /** The extension that the option belongs to. */
  readonly module: string | undefined;
}

export interface IptablesRule {
  readonly conditions: readonly RuleMatch[];
  /** A verdict or a chain; empty if the rule only counts. */
  readonly target: string;
  readonly isGoto: boolean;
}

export interface IptablesChain {
  /** Only built-in chains have a policy. */
  readonly policy: string | undefined;
  readonly rules: IptablesRule[];
}

export type IptablesTable = ReadonlyMap<string, IptablesChain>;

export function parseIptables(text: string): IptablesTable {
  const chains = new Map<string, IptablesChain>();
  for (const line of text.split('\n')) {
    const [command, name = '', ...words] = splitWords(line);
    if (command === '-P' || command === '-N') chains.set(name, { policy: words[0], rules: [] });
    else if (command === '-A') chains.get(name)?.rules.push(parseRule(words));
  }
  return chains;
}

/** A word in double quotes may contain spaces and escaped quotes. It keeps its quotes. */
function splitWords(line: string): string[] {
  const words: string[] = [];
  let isQuoted = false;
  for (let at = 0, start = 0; at <= line.length; at++) {
    if (at === line.length || (line[at] === ' ' && !isQuoted)) {
      if (at > start) words.push(line.slice(start, at));
      start = at + 1;
    } else if (line[at] === '"') isQuoted = !isQuoted;
    else if (line[at] === '\\' && at + 1 < line.length) at++;
  }
  return words;
}

function parseRule(words: readonly string[]): IptablesRule {
  const conditions: (RuleMatch & { values: string[] })[] = [];
  let module: string | undefined;
  for (let at = 0; at < words.length; at++) {
    const option = words[at] ?? '';
    if (option === '-j' || option === '-g')
      return { conditions, target: words[at + 1] ?? '', isGoto: option === '-g' };
    if (option === '-m') module = words[++at];
    else if (option === '--comment') at++;
    else if (option.startsWith('-'))
      conditions.push({ option, values: [], isNegated: words[at - 1] === '!', module });
    else if (option !== '!') conditions.at(-1)?.values.push(option);
  }
  return { conditions, target: '', isGoto: false };
}

/** Returns the conditions as arguments of `iptables`. */
export function formatConditions(conditions: readonly RuleMatch[]): string[] {
  return conditions.flatMap(({ option, values, isNegated, module }, index) => [
    ...(module !== undefined && module !== conditions[index - 1]?.module ? ['-m', module] : []),
    ...(isNegated ? ['!'] : []),
    option,
    ...values,
  ]);
}
