import { isDeepStrictEqual } from 'node:util';
import type { ReloadResult } from '../../api/index.ts';
import { AgentError, errorMessage } from '../../base/error.ts';
import { invalidRequest } from '../../model/swarm-error.ts';
import type { AgentConfig } from './config.ts';
import type { Log } from './log.ts';

type Key = keyof AgentConfig['keys'];
type ReloadLog = Pick<Log, 'info' | 'warn' | 'error'>;

interface Handler {
  readonly keys: readonly Key[];
  readonly apply: (config: AgentConfig, isChanged: boolean) => void | Promise<void>;
}

/** Applies a changed configuration to the running agent. A key without a handler needs a restart. */
export class Reloader {
  readonly #load: () => AgentConfig;
  readonly #log: ReloadLog;
  readonly #handlers = new Set<Handler>();
  /** The values in effect. */
  readonly #current: Partial<Record<Key, unknown>>;
  #last: Promise<unknown> = Promise.resolve();

  constructor(config: AgentConfig, load: () => AgentConfig, log: ReloadLog) {
    this.#current = { ...config.keys };
    this.#load = load;
    this.#log = log;
  }

  /**
   * @param apply Called at every reload, because a file can change while its name does not. If it throws, it must have
   *   changed nothing.
   * @returns Removes the handler.
   */
  handle(keys: Handler['keys'], apply: Handler['apply']): () => void {
    const handler = { keys, apply };
    this.#handlers.add(handler);
    return () => this.#handlers.delete(handler);
  }

  /** Logs its outcome. @throws SwarmError SWARM_INVALID if the configuration is invalid; nothing has changed then. */
  reload(): Promise<ReloadResult> {
    const result = this.#last.then(() => this.#apply(this.#read()));
    this.#last = result.catch((error: Error) =>
      this.#log.error({ error: error.message }, 'reloading the configuration failed'),
    );
    return result;
  }

  #read(): AgentConfig {
    try {
      return this.#load();
    } catch (error) {
      if (!(error instanceof AgentError)) throw error;
      throw invalidRequest(`nothing was reloaded: ${error.message}`);
    }
  }

  async #apply(config: AgentConfig): Promise<ReloadResult> {
    const keys = Object.keys({ ...this.#current, ...config.keys }).sort() as Key[];
    const pending = new Set(
      keys.filter((key) => !isDeepStrictEqual(this.#current[key], config.keys[key])),
    );
    const applied: Key[] = [];
    const errors: string[] = [];
    for (const handler of this.#handlers) {
      const changed = handler.keys.filter((key) => pending.delete(key));
      try {
        await handler.apply(config, changed.length > 0);
        applied.push(...changed);
      } catch (error) {
        errors.push(errorMessage(error));
      }
    }
    for (const key of applied) this.#current[key] = config.keys[key];
    const result = { applied, needRestart: [...pending], errors };
    if (pending.size + errors.length === 0) this.#log.info({ applied }, 'configuration reloaded');
    else this.#log.warn(result, 'configuration partly reloaded');
    return result;
  }
}
