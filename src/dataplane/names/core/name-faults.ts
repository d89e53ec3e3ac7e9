/** Decides which injected faults apply to a query. */
import type { DnsFault } from '../../../model/fault-subscription.ts';
import { canonicalName, type Names } from './name-table.ts';

/** What `tasks.web` and `_http._tcp.web` put before a service's name. */
const SERVICE_PREFIX = /^(?:tasks|_[^.]+\._(?:tcp|udp|sctp))\./;

export interface QueryContext {
  readonly names: Names;
  readonly searchDomains: readonly string[];
}

/** A query that no fault drops is delayed first, and then gets the error, if any. */
export interface FaultVerdict {
  /** The faults that the client experiences. A fault that another one hides is not among them. */
  readonly faultIds: readonly string[];
  readonly isDropped: boolean;
  readonly delayMs: number;
  readonly rcode: 'SERVFAIL' | 'NXDOMAIN' | undefined;
}

/** Returns `undefined` if no fault applies. Delays add up, and the oldest error wins. */
export function judgeQuery(
  faults: readonly DnsFault[],
  name: string,
  context: QueryContext,
): FaultVerdict | undefined {
  const asked = canonicalName(name);
  const matching = faults.filter(
    ({ names }) => names?.some((pattern) => covers(pattern, asked, context)) ?? true,
  );
  if (matching.length === 0) return undefined;
  const timeouts = matching.filter(({ effect }) => effect.kind === 'dns-timeout');
  if (timeouts.length > 0)
    return {
      faultIds: timeouts.map(({ id }) => id),
      isDropped: true,
      delayMs: 0,
      rcode: undefined,
    };
  const faultIds: string[] = [];
  let delayMs = 0;
  let rcode: FaultVerdict['rcode'];
  for (const { id, effect } of matching) {
    if (effect.kind === 'dns-delay') delayMs += effect.ms;
    else if (effect.kind === 'dns-error' && (rcode ?? effect.rcode) === effect.rcode)
      rcode = effect.rcode;
    else continue;
    faultIds.push(id);
  }
  return { faultIds, isDropped: false, delayMs, rcode };
}

/**
 * A pattern also covers the other spellings by which a client reaches the same thing. After an error, a client tries the
 * name in each search domain, and would evade the fault there.
 */
function covers(pattern: string, name: string, { names, searchDomains }: QueryContext): boolean {
  const unqualified = searchDomains
    .map((domain) => `.${canonicalName(domain)}`)
    .flatMap((suffix) => (name.endsWith(suffix) ? name.slice(0, -suffix.length) : []));
  return [name, ...unqualified].some((one) =>
    pattern.startsWith('*.')
      ? one.endsWith(pattern.slice(1))
      : one === pattern || isNameOfService(one, pattern, names),
  );
}

/** Such as `tasks.web`, `web.NETWORK` and `web.2`, but not `web.example.com`. */
function isNameOfService(name: string, service: string, names: Names): boolean {
  const bare = name.replace(SERVICE_PREFIX, '');
  if (!names.isServiceName(service)) return false;
  return bare === service || (bare.startsWith(`${service}.`) && names.lookup(bare) !== undefined);
}
