import { encodeAddressQuery, hasAnswers, isEncodableName, isLameResponse } from '../wire/dns.ts';
import { qualifyName } from './search-domains.ts';

const REFRESH_MS = 10_000;
const NAMES_MAX = 1024;
/** Each check opens up to 14 sockets. */
const CHECKS_MAX = 16;

export interface OutsideNamesDependencies {
  /** Resolves to `undefined` if no upstream server responds in time. Never rejects. */
  ask(query: Buffer, upstreams?: readonly string[]): Promise<Buffer | undefined>;
  searchDomains(): readonly string[];
  nowMs(): number;
}

interface Verdict {
  exists: Promise<boolean>;
  checkedMs: number;
}

/**
 * Finds out whether a client could resolve a name through the upstream servers, directly or in a search domain.
 *
 * Only the first lookup of a name waits for them. Later ones get the cached verdict, which is refreshed in the background
 * and kept while the servers fail, so an upstream outage neither delays cluster traffic nor redirects a name.
 */
export class OutsideNames {
  readonly #deps: OutsideNamesDependencies;
  readonly #verdicts = new Map<string, Verdict>();
  /** Checks that wait for a slot. The name server bounds their number. */
  readonly #queue: (() => void)[] = [];
  #checks = 0;

  constructor(dependencies: OutsideNamesDependencies) {
    this.#deps = dependencies;
  }

  /** @param upstreams The servers that this client's queries may go to, if not the usual ones. */
  exists(name: string, upstreams?: readonly string[]): Promise<boolean> {
    const nowMs = this.#deps.nowMs();
    const verdict = this.#verdicts.get(name) ?? {
      exists: this.#check(name, upstreams).then(Boolean),
      checkedMs: nowMs,
    };
    this.#verdicts.set(name, verdict);
    const [oldest = ''] = this.#verdicts.keys();
    if (this.#verdicts.size > NAMES_MAX) this.#verdicts.delete(oldest);
    if (nowMs - verdict.checkedMs >= REFRESH_MS && this.#checks < CHECKS_MAX) {
      verdict.checkedMs = nowMs;
      void this.#check(name, upstreams).then((exists) => {
        if (exists !== undefined) verdict.exists = Promise.resolve(exists);
      });
    }
    return verdict.exists;
  }

  /** @returns `undefined` if a server failed, so that the name may or may not exist. */
  async #check(name: string, upstreams?: readonly string[]): Promise<boolean | undefined> {
    if (++this.#checks > CHECKS_MAX)
      await new Promise<void>((resolve) => this.#queue.push(resolve));
    const queries = [name, ...qualifyName(name, this.#deps.searchDomains())]
      .filter(isEncodableName)
      .flatMap((each) => [encodeAddressQuery(each, 'A'), encodeAddressQuery(each, 'AAAA')]);
    const responses = await Promise.all(queries.map((query) => this.#deps.ask(query, upstreams)));
    this.#checks -= 1;
    this.#queue.shift()?.();
    if (responses.some((response) => response && hasAnswers(response))) return true;
    return responses.every((response) => response && !isLameResponse(response)) ? false : undefined;
  }
}
