import { dropOldest } from '../../base/collections.ts';
import { type Verifier, verifierOf } from '../../base/io/ed25519.ts';
import { digestEndpoint } from '../../control/index.ts';
import {
  decodeEndpointRecord,
  deriveIdentityMac,
  type EndpointRecord,
  ingressAddress6,
} from '../../dataplane/overlay/index.ts';
import {
  type Grant,
  type GrantList,
  grantStatement,
  standingIn,
} from '../../model/endpoint-grants.ts';

/** A task's record changes several times while it starts, and its grant is verified only the first time. */
const REMEMBERED_GRANTS_MAX = 1024;
/** Without a hostname in its spec, a task has the start of its container's id, or of its own. */
const CONTAINER_ID = /^[0-9a-f]{12}$/;
const SHORT_ID_CHARS = 12;

/** What the managers have said about a record's owner. */
export interface OwnerFacts {
  readonly id: string;
  readonly era: number;
  readonly list: GrantList | undefined;
}

/** The record to use, or why there is none. */
export type GrantVerdict = Uint8Array | 'endpoint_grant' | 'endpoint_withdrawn';

/** The facts about a record that do not depend on the assignments. */
interface Examined {
  readonly digest: string;
  readonly hasOwnIdentity: boolean;
  readonly record: EndpointRecord;
  /** The key that has signed the grant, among the keys at that time. */
  signed?: { readonly keys: object; readonly by: string | undefined };
  /** The record with less in it than its owner claimed. */
  reduced?: Buffer;
}

/** Compares endpoint records with the managers' grants. It needs neither a manager nor a clock. */
export class GrantVerifier {
  readonly #examined = new WeakMap<Uint8Array, Examined | undefined>();
  readonly #signers = new Map<string, string>();
  #keys: ReadonlyMap<string, Verifier> = new Map();

  /** @param keys The managers' public keys, in base64. */
  setKeys(keys: readonly string[]): void {
    this.#keys = new Map(keys.map((key) => [key, verifierOf(Buffer.from(key, 'base64'))]));
    this.#signers.clear();
  }

  /** An unchanged result is the same object. A malformed value is returned as it is, since no reader decodes it. */
  check(owner: OwnerFacts, key: string, value: Uint8Array): GrantVerdict {
    const examined = this.#examined.getOrInsertComputed(value, () => examine(owner.id, key, value));
    if (examined === undefined) return value;
    const { record, digest } = examined;
    const { list, era } = owner;
    const grant = this.#isSigned(examined) ? record.grant : undefined;
    if (grant === undefined) return 'endpoint_grant';
    if (!examined.hasOwnIdentity) return 'endpoint_grant';
    const { version = grant.specVersion } = record.service ?? {};
    if (version !== grant.specVersion) return 'endpoint_grant';
    const isNewer = list && (grant.era - era || grant.serial - list.version) > 0;
    const standing = list === undefined || isNewer ? 'active' : standingIn(list, digest);
    if (standing === 'withdrawn') return 'endpoint_withdrawn';
    // An honest node can differ in these fields: it may have been renamed, or be about to stop the task.
    const corrections = {
      ...(standing === 'stopping' && record.state !== 'draining' && { state: 'draining' }),
      ...(!isHostnameAllowed(record, grant.hostname) && { hostname: undefined }),
    };
    if (Object.keys(corrections).length === 0) return value;
    const reduced = Buffer.from(JSON.stringify({ ...record, ...corrections }));
    if (!examined.reduced?.equals(reduced)) examined.reduced = reduced;
    return examined.reduced;
  }

  #isSigned(examined: Examined): boolean {
    const { record, digest, signed } = examined;
    if (record.grant === undefined) return false;
    if (signed?.by !== undefined && this.#keys.has(signed.by)) return true;
    if (signed?.keys === this.#keys) return false;
    examined.signed = { keys: this.#keys, by: this.#findSigner(digest, record.grant) };
    return examined.signed.by !== undefined;
  }

  #findSigner(digest: string, grant: Grant): string | undefined {
    const statement = grantStatement(digest, grant);
    const known = this.#signers.get(statement);
    if (known !== undefined) return known;
    const bytes = Buffer.from(statement);
    for (const [key, verify] of this.#keys) {
      if (!grant.signatures.some((one) => verify(bytes, Buffer.from(one, 'base64')))) continue;
      dropOldest(this.#signers.set(statement, key), REMEMBERED_GRANTS_MAX);
      return key;
    }
    return undefined;
  }
}

function examine(owner: string, key: string, value: Uint8Array): Examined | undefined {
  const record = decodeEndpointRecord(value);
  if (record === undefined) return undefined;
  const { networkId, addresses, identityMac } = record;
  // On the ingress network, an endpoint adds an IPv6 address that follows from its IPv4 address.
  const derived = addresses.length > 1 && ingressAddress6(networkId, [], addresses);
  const allocated = addresses.filter((address) => address !== derived);
  return {
    record,
    digest: digestEndpoint(owner, key, { ...record, addresses: allocated }),
    hasOwnIdentity: identityMac === undefined || identityMac === deriveIdentityMac(record),
  };
}

function isHostnameAllowed({ hostname, service }: EndpointRecord, granted?: string): boolean {
  if (hostname === undefined || hostname === granted) return true;
  if (service === undefined) return false;
  return CONTAINER_ID.test(hostname) || hostname === service.taskId.slice(0, SHORT_ID_CHARS);
}
