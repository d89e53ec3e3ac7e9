import { isLocalAddress, Netlink, watchAddresses } from '../dataplane/io/index.ts';

/** The kernel announces an address before it adds its local route. */
const CHECK_DELAY_MS = 20;

/** Follows whether the host has the node's data path address. */
export class SourceWatch {
  readonly #onChange: (source: string | undefined) => void;
  readonly #queries = new Netlink();
  readonly #unwatch: () => void;
  #address: string;
  #source: string | undefined;
  #timer: NodeJS.Timeout | undefined;

  /** @param onChange Gets the address when the host has it, also at once, and `undefined` when the host loses it. */
  constructor(address: string, onChange: (source: string | undefined) => void) {
    this.#address = address;
    this.#onChange = onChange;
    this.#unwatch = watchAddresses(() => {
      clearTimeout(this.#timer);
      this.#timer = setTimeout(() => this.#check(), CHECK_DELAY_MS);
    });
    this.#check();
  }

  move(address: string): void {
    this.#address = address;
    this.#check();
  }

  close(): void {
    this.#unwatch();
    clearTimeout(this.#timer);
    this.#queries.close();
  }

  #check(): void {
    const source = isLocalAddress(this.#queries, this.#address) ? this.#address : undefined;
    if (source === this.#source) return;
    this.#source = source;
    this.#onChange(source);
  }
}
