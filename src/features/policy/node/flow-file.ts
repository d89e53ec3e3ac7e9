import { appendFileSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorCode, errorMessage } from '../../../base/error.js';
import { parseJson } from '../../../base/json.js';
import type { Logger } from '../../../base/logger.js';
import { type FlowLine, flowLineSchema } from '../index.js';

export const FLOW_FILE = 'flows.jsonl';
/** The file is written anew when its appended lines exceed the first one by this much. */
const SLACK_BYTES = 256 << 10;

/** Keeps a node's counts for the next agent. The file is not synced, and its loss costs only the counts. */
export class FlowFile {
  readonly #path: string;
  readonly #log: Logger;
  /** This many bytes may still be appended. A new agent writes the file anew, because its last line may be cut. */
  #roomBytes = 0;
  #hasFailed = false;

  constructor(dataDir: string, log: Logger) {
    this.#path = join(dataDir, FLOW_FILE);
    this.#log = log;
  }

  /** Returns no lines if the file is missing or damaged, or if this host wrote it as another node. */
  read(nodeId: string): FlowLine[] {
    let texts: string[];
    try {
      // A killed agent may have left a last line without its end.
      texts = readFileSync(this.#path, 'utf8').split('\n').slice(0, -1);
    } catch (error) {
      if (errorCode(error) === 'ENOENT') return [];
      texts = [];
    }
    const lines = texts.flatMap((text) => flowLineSchema.safeParse(parseJson(text)).data ?? []);
    if (lines.length > 0 && lines.length === texts.length)
      return lines[0]?.start?.nodeId === nodeId ? lines : [];
    this.#log.warn({ path: this.#path }, 'saved flows are corrupt: ignored');
    return [];
  }

  /** @param whole Returns the whole history, which includes `line`. */
  append(line: FlowLine | undefined, whole: () => FlowLine): void {
    const text = `${JSON.stringify(line)}\n`;
    try {
      this.#roomBytes -= text.length;
      if (line !== undefined && this.#roomBytes > 0) appendFileSync(this.#path, text);
      else this.#replace(`${JSON.stringify(whole())}\n`);
      this.#hasFailed = false;
    } catch (error) {
      if (!this.#hasFailed) this.#log.warn({ error: errorMessage(error) }, 'flows not saved');
      this.#hasFailed = true;
      this.#roomBytes = 0;
    }
  }

  remove(): void {
    rmSync(this.#path, { force: true });
  }

  #replace(text: string): void {
    writeFileSync(`${this.#path}.partial`, text, { mode: 0o600 });
    renameSync(`${this.#path}.partial`, this.#path);
    this.#roomBytes = text.length + SLACK_BYTES;
  }
}
