import { createHash } from 'node:crypto';
import { formatMac } from '../../wire/ethernet.ts';
import type { EndpointRecord } from '../wire/endpoint-record.ts';

/**
 * Returns a locally administered unicast MAC that says for whom a frame is meant. `mac` cannot: it follows from the
 * address, which the next endpoint may get. See docs/adr/0040.
 *
 * Nodes without an agent keep sending to the result, so it must stay the same in later versions.
 */
export function deriveIdentityMac(
  endpoint: Pick<EndpointRecord, 'networkId' | 'mac' | 'name'> & {
    readonly service?: { readonly id: string } | undefined;
  },
): string {
  const { networkId, mac, name, service } = endpoint;
  const holder = service === undefined ? `name ${name}` : `service ${service.id}`;
  const digest = createHash('sha256').update(`${networkId} ${mac} ${holder}`).digest();
  digest.writeUInt8((digest.readUInt8() & 0xfc) | 0x02);
  return formatMac(digest.readUIntBE(0, 6));
}
