/** Parses labels of a service and collects a sentence for each invalid label in `problems`. */
export class LabelReader {
  readonly problems: string[] = [];
  readonly #labels: Readonly<Record<string, string>>;
  readonly #verdict: string;

  /** @param verdict Predicate of the sentence about an invalid label: `is ignored` or `is not valid`. */
  constructor(labels: Readonly<Record<string, string>>, verdict: string) {
    this.#labels = labels;
    this.#verdict = verdict;
  }

  /**
   * @param absent Result if the label does not exist.
   * @param parse Returns `undefined` for an invalid value.
   * @param wanted Description of valid values, after `it must be`.
   * @param invalid Result for an invalid value; default: `absent`.
   */
  read<Value>(
    name: string,
    absent: Value,
    parse: (text: string) => Value | undefined,
    wanted: string,
    invalid: Value = absent,
  ): Value {
    const text = this.#labels[name];
    if (text === undefined) return absent;
    const value = parse(text.trim());
    if (value !== undefined) return value;
    this.problems.push(`label ${name}=${text} ${this.#verdict}: it must be ${wanted}`);
    return invalid;
  }
}
