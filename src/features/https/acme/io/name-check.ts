/** Does what the issuer will do, at no cost to a rate limit: resolves a name, and asks each address for a challenge. */

import { randomBytes } from 'node:crypto';
import { Resolver } from 'node:dns/promises';
import ipaddr from 'ipaddr.js';
import { attempt } from '../../../../base/attempt.ts';
import { formatHostPort } from '../../../../base/host-port.ts';
import { ROUND_TRIP_MS_MAX } from '../../../../base/io/dial-host.ts';
import { asText, describeError, sendRequest } from '../../../../base/io/http-request.ts';
import { evaluateProbes, type NameCheckResult, type NameProbe } from '../core/check.ts';

export interface CheckOptions {
  readonly thumbprint: string;
  /** The default is the host's DNS server. */
  readonly resolver: string | undefined;
  readonly port: number;
  /** A redirect to HTTPS leads to this port. The default is 443. */
  readonly securePort?: number;
  readonly signal: AbortSignal;
}

/** Allows for TCP, TLS 1.2 and the request. */
const TIMEOUT_MS = 5 * ROUND_TRIP_MS_MAX;
const RESPONSE_BYTES_MAX = 1_024;
const ADDRESSES_PER_FAMILY_MAX = 8;
const REDIRECT_STATUSES = new Set([301, 302, 303, 307, 308]);
const NO_RECORD = new Set(['ENOTFOUND', 'ENODATA']);
const NO_ROUTE = new Set(['ENETUNREACH', 'EADDRNOTAVAIL', 'EAFNOSUPPORT']);
/** No issuer reaches these ranges, and clouds have their metadata service at a link-local address. */
const NEVER_ASKED = new Set(['unspecified', 'linkLocal', 'multicast', 'broadcast']);

/** Never rejects. It ignores `/etc/hosts`, because the issuer does not see that file. */
export async function checkHostName(name: string, options: CheckOptions): Promise<NameCheckResult> {
  const resolver = new Resolver({ timeout: ROUND_TRIP_MS_MAX + 500, tries: 2 });
  if (options.resolver !== undefined) resolver.setServers([options.resolver]);
  const answers = await Promise.allSettled([resolver.resolve6(name), resolver.resolve4(name)]);
  const addresses = answers.flatMap((answer) =>
    answer.status === 'fulfilled' ? answer.value.sort().slice(0, ADDRESSES_PER_FAMILY_MAX) : [],
  );
  const [error] = answers.flatMap((answer) =>
    answer.status === 'rejected' && !NO_RECORD.has(answer.reason.code) ? [answer.reason.code] : [],
  );
  if (addresses.length === 0 && error !== undefined)
    return { verdict: 'silent', detail: `the leader's DNS server gives no answer (${error})` };
  return evaluateProbes(await Promise.all(addresses.map((one) => probe(name, one, options))));
}

async function probe(name: string, address: string, options: CheckOptions): Promise<NameProbe> {
  if (NEVER_ASKED.has(ipaddr.process(address).range()))
    return { address, result: 'foreign', detail: 'is no address that an issuer can reach' };
  const { thumbprint, securePort = 443, signal } = options;
  let { port } = options;
  const token = randomBytes(32).toString('base64url');
  const path = `/.well-known/acme-challenge/${token}`;
  // An issuer verifies no certificate here either, because it may have expired.
  const request = {
    headers: { Host: name },
    servername: name,
    rejectUnauthorized: false,
    signal,
    timeoutMs: TIMEOUT_MS,
  };
  const ask = (scheme: string) =>
    sendRequest(
      `${scheme}://${formatHostPort({ address, port })}${path}`,
      request,
      asText(RESPONSE_BYTES_MAX),
    );
  try {
    let answer = await ask('http');
    // A CDN may redirect to HTTPS (RFC 8555 §8.3). No redirect makes the leader ask another address or path.
    const target = attempt(() => new URL(answer.headers.location ?? '').href);
    if (REDIRECT_STATUSES.has(answer.status) && target === `https://${name}${path}`) {
      port = securePort;
      answer = await ask('https');
    }
    const { status, text } = answer;
    return status === 200 && text.trimEnd() === `${token}.${thumbprint}`
      ? { address, result: 'reached', detail: '' }
      : {
          address,
          result: 'foreign',
          detail: `leads to another server, which answers with status ${status}`,
        };
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    const detail = `does not answer at port ${port} (${code ?? describeError(error)})`;
    return { address, result: NO_ROUTE.has(code ?? '') ? 'unroutable' : 'silent', detail };
  }
}
