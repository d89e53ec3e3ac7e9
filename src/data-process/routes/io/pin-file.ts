import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import ipaddr from 'ipaddr.js';
import * as z from 'zod';
import { errorCode, errorMessage } from '../../../base/error.ts';
import { writeFileAtomically } from '../../../base/io/atomic-file.ts';
import type { Logger } from '../../../base/logger.ts';
import type { Pins } from '../core/exits.ts';

const schema = z.object({
  version: z.literal(1),
  routes: z.record(
    z.string(),
    z.record(
      z.string().refine((one) => ipaddr.isValidCIDR(one)),
      z.string(),
    ),
  ),
});

/** Stores the pinned subnets of a gateway, so that a host that boots without its LAN still knows that it is missing. */
export class PinFile {
  /** The key is `NETWORK PREFIX`. */
  routes: Readonly<Record<string, Pins>> = {};
  readonly #path: string;
  readonly #log: Logger;

  constructor(dataDir: string, log: Logger) {
    this.#path = join(dataDir, 'route-exits.json');
    this.#log = log;
    try {
      this.routes = schema.parse(JSON.parse(readFileSync(this.#path, 'utf8'))).routes;
    } catch (error) {
      if (errorCode(error) !== 'ENOENT')
        log.warn({ path: this.#path }, 'record of route exits is damaged');
    }
  }

  /** Best effort: a full disk must not stop a gateway. */
  save(entries: Iterable<readonly [string, Pins]>): void {
    const routes = Object.fromEntries(
      [...entries].filter(([, pins]) => Object.keys(pins).length > 0),
    );
    if (isDeepStrictEqual(routes, this.routes)) return;
    this.routes = routes;
    try {
      if (Object.keys(routes).length === 0) rmSync(this.#path, { force: true });
      else writeFileAtomically(this.#path, JSON.stringify({ version: 1, routes }));
    } catch (error) {
      this.#log.warn({ error: errorMessage(error) }, 'record of route exits not saved');
    }
  }
}
